from pathlib import Path

from actions.postgres.own_files import DEFAULT_FILES, own_files


def test_default_files_are_listed_without_a_configuration(tmp_path: Path) -> None:
    assert own_files(tmp_path) == tuple(sorted(DEFAULT_FILES))


def test_paths_outside_the_data_directory_and_circular_includes_are_ignored(tmp_path: Path) -> None:
    (tmp_path / "postgresql.conf").write_text(
        "include 'postgresql.conf'\nhba_file = '/etc/hba'\nident_file='../ident'\nssl_key_file = ''\n"
    )
    assert own_files(tmp_path) == tuple(sorted(DEFAULT_FILES))


def test_file_names_are_parsed_as_postgres_parses_them(tmp_path: Path) -> None:
    (tmp_path / "postgresql.conf").write_text("SSL_Cert_File='it''s.crt'#x\n ssl_ca_file 'a/b.crt'\n#ssl_key_file = 'no'\n")
    assert set(own_files(tmp_path)) - set(DEFAULT_FILES) == {"it's.crt", "a/b.crt"}
