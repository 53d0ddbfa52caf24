"""A dataclass looks up the name with which a field's annotation begins. If that is imported lazily, it is then loaded at once."""

import ast
import re

from tests.tidy import code


def eager_fields(module):
    lazy = {alias.asname or alias.name for node in module.tree.body if getattr(node, "is_lazy", False) for alias in node.names}
    for node in module.tree.body:
        if isinstance(node, ast.ClassDef) and any("dataclass" in ast.unparse(decorator) for decorator in node.decorator_list):
            for field in node.body:
                if isinstance(field, ast.AnnAssign) and (name := re.match(r"\w*", ast.unparse(field.annotation))[0]) in lazy:
                    yield f"{module.path}:{field.lineno}: this imports {name}; put the annotation in quotes"


def test_no_dataclass_resolves_a_lazy_import():
    code.assert_no_problems(problem for module in code.modules(*code.PRODUCT) for problem in eager_fields(module))
