import os

from actions.instance import Login
from tests.unit.actions.examples import instance


def test_password_is_read_on_each_use_and_is_not_in_the_repr() -> None:
    passwords = iter(("hunter2", "hunter3"))
    login = Login("a", lambda: next(passwords))
    assert (login.password, login.password, Login("a").password) == ("hunter2", "hunter3", None)
    assert "hunter" not in repr(Login("a", "hunter2"))


def test_owner_uid_is_the_os_user_or_the_current_user() -> None:
    assert (instance().owner_uid, instance(os_user="root").owner_uid) == (os.geteuid(), 0)
