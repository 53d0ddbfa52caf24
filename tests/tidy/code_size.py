"""Prints statistics on the length of functions and modules: `python -m tests.tidy.code_size`.

The limits are enforced by rules.py. The medians are only informational.
"""

import statistics
from collections.abc import Sequence

from tests.tidy import code, rules

MEDIAN_FUNCTION_LINES = 7


def measure(modules: Sequence[code.Module]) -> str:
    """Return a line with the number and length of these modules and their functions."""
    functions = sorted(code.line_count(function) for module in modules for function in code.functions(module))
    lines = sorted(module.text.count("\n") for module in modules)
    return (
        f"{len(functions)} functions: median {statistics.median(functions):.0f}, p90 {functions[len(functions) * 9 // 10]},"
        f" longest {functions[-1]} lines; {len(modules)} modules: median {statistics.median(lines):.0f}, longest {lines[-1]},"
        f" together {sum(lines)}"
    )


def main() -> None:
    """Print the statistics of the product, its simulator and the tests."""
    print(
        f"code size (median function {MEDIAN_FUNCTION_LINES}, at most {rules.MAX_FUNCTION_LINES}; "
        f"modules at most {rules.MAX_MODULE_LINES}):"
    )
    simulator = [module for module in code.modules("tests") if module.path.startswith("tests/simulator/")]
    print(f"  product    {measure(code.modules(*code.PRODUCT))}")
    print(f"  simulator  {measure(simulator)}")
    print(f"  tests      {measure([module for module in code.modules('tests') if module not in simulator])}")


if __name__ == "__main__":
    main()
