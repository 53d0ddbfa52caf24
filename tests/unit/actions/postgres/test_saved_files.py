import shutil
from pathlib import Path

import pytest

from actions.postgres import saved_files


@pytest.fixture
def data_dir(tmp_path: Path) -> Path:
    directory = tmp_path / "data"
    directory.mkdir(mode=0o700)
    (directory / "postgresql.conf").write_text("mine")
    (directory / "pg_hba.conf").symlink_to("/etc/elsewhere")
    return directory


def test_saved_files_are_restored_and_files_from_the_source_are_removed(data_dir: Path) -> None:
    saved_files.save_own_files(data_dir)
    assert saved_files.is_rewind_unfinished(data_dir)
    (data_dir / "postgresql.conf").write_text("the source's")
    (data_dir / "pg_hba.conf").unlink()
    (data_dir / "pg_hba.conf").write_text("the source's")
    (data_dir / "pg_ident.conf").write_text("the source's")
    saved_files.restore_own_files(data_dir)
    assert (data_dir / "postgresql.conf").read_text() == "mine"
    assert str((data_dir / "pg_hba.conf").readlink()) == "/etc/elsewhere"
    assert not (data_dir / "pg_ident.conf").exists()
    saved_files.discard_saved_files(data_dir)
    assert not saved_files.is_rewind_unfinished(data_dir)
    assert [entry.name for entry in data_dir.parent.iterdir()] == ["data"]


def test_members_certificates_and_key_are_preserved(data_dir: Path) -> None:
    """A certificate names its host, and the key must stay private."""
    files = [data_dir / name for name in ("server.crt", "server.key", "root.crt", "root.crl")]
    for file in files:
        file.write_text("mine")
    saved_files.save_own_files(data_dir)
    for file in files:
        file.write_text("the source's")
    saved_files.restore_own_files(data_dir)
    assert [(file.read_text(), file.stat().st_mode & 0o777) for file in files] == [("mine", 0o600)] * 4


def test_files_named_by_the_configuration_are_preserved_in_subdirectories(data_dir: Path) -> None:
    """Otherwise a rewind would replace the settings in conf.d with the source's, such as its memory, addresses and certificates."""
    (data_dir / "conf.d" / "tls").mkdir(parents=True)
    (data_dir / "postgresql.conf").write_text("#include_dir = 'no'\nINCLUDE_DIR 'conf.d' # ours\ninclude_if_exists = 'absent.conf'\n")
    (data_dir / "conf.d" / "a.conf").write_text("ssl_key_file = 'conf.d/tls/our.key'\nhba_file = '/etc/hba'\ninclude 'more'\n")
    (data_dir / "conf.d" / "more").write_text("include 'a.conf'\n")
    (data_dir / "conf.d" / "tls" / "our.key").write_text("mine")
    local_files = saved_files.own_files(data_dir)
    assert set(local_files) >= {"conf.d/a.conf", "conf.d/more", "conf.d/tls/our.key", "absent.conf", "postgresql.conf"}
    saved_files.save_own_files(data_dir)
    (data_dir / "postgresql.conf").write_text("include_dir 'conf.d'")
    (data_dir / "conf.d" / "a.conf").write_text("the source's")
    (data_dir / "conf.d" / "z.conf").write_text("the source's")
    (data_dir / "conf.d" / "tls" / "our.key").unlink()
    saved_files.restore_own_files(data_dir)
    assert not (data_dir / "conf.d" / "z.conf").exists()
    assert (data_dir / "conf.d" / "tls" / "our.key").read_text() == "mine"
    assert saved_files.own_files(data_dir) == local_files


def test_discarding_without_saved_files_is_not_an_error(data_dir: Path) -> None:
    saved_files.discard_saved_files(data_dir)


def test_partial_copy_left_by_a_crash_is_not_mistaken_for_the_saved_files(data_dir: Path) -> None:
    draft = saved_files.saved_files_dir(data_dir).with_name("data.quorate-rewind-draft")
    draft.mkdir()
    (draft / "postgresql.conf").write_text("half")
    assert not saved_files.is_rewind_unfinished(data_dir)
    saved_files.save_own_files(data_dir)
    assert (saved_files.saved_files_dir(data_dir) / "postgresql.conf").read_text() == "mine"


def test_private_directory_keeps_the_owner_and_allows_at_most_group_read(data_dir: Path) -> None:
    data_dir.chmod(0o755)
    saved_files.make_private_directory(data_dir / "x", data_dir.stat())
    assert (data_dir / "x").stat().st_mode & 0o777 == 0o750
    assert (data_dir / "x").stat().st_uid == data_dir.stat().st_uid


@pytest.mark.parametrize("named_in", ["data/postgresql.conf", "data/postgresql.auto.conf", "outside.conf"])
def test_key_and_link_with_absolute_paths_are_preserved_wherever_they_are_named(data_dir: Path, named_in: str) -> None:
    certificates = data_dir / "certs"
    certificates.mkdir()
    (certificates / "host.key").write_text("mine")
    (certificates / "host.crt").symlink_to("/etc/elsewhere")
    (data_dir.parent / named_in).write_text(f"ssl_cert_file = '{certificates}/host.crt'\nssl_key_file = '{certificates}/host.key'\n")
    saved_files.save_own_files(data_dir, *([data_dir.with_name(named_in)] if named_in == "outside.conf" else []))
    shutil.rmtree(certificates)
    saved_files.restore_own_files(data_dir)
    assert ((certificates / "host.key").read_text(), (certificates / "host.crt").readlink()) == ("mine", Path("/etc/elsewhere"))
