"""The platform tag and the licences of the installed wheel."""

import sys
from importlib.metadata import distribution

import atoll

WHEEL = distribution("atoll")


def test_the_tag_names_the_c_library() -> None:
    tags = ("-manylinux_", "-musllinux_") if sys.platform == "linux" else ("-macosx_",)
    assert any(tag in WHEEL.read_text("WHEEL") for tag in tags)


def test_the_licences_cover_the_linked_crates() -> None:
    assert "Apache License" in WHEEL.read_text("licenses/LICENSE-APACHE")
    assert "Permission is hereby granted" in WHEEL.read_text("licenses/LICENSE-MIT")
    notices = WHEEL.read_text("licenses/LICENSE-THIRD-PARTY-NOTICES")
    assert "pyo3 v" in notices and "aws-lc-sys v" in notices and "mlua" not in notices


def test_the_package_is_imported_from_the_wheel() -> None:
    assert WHEEL.locate_file("atoll/__init__.py").samefile(atoll.__file__)
    assert WHEEL.locate_file("atoll/py.typed").exists()
