"""Text files that people write: UTF-8, with or without a byte order mark."""

from __future__ import annotations

NOT_UTF8 = "not UTF-8 text: save it as UTF-8"


def decoded_text(content: bytes) -> str:
    """Raises ValueError. No text has a zero byte, but UTF-16 does."""
    if b"\0" in content:
        raise ValueError(NOT_UTF8)
    try:
        return content.decode("utf-8-sig")
    except UnicodeDecodeError:
        raise ValueError(NOT_UTF8) from None  # The cause holds the content, which may be a secret.


def read_text(file: str, max_bytes: int) -> str:
    """Raises ValueError, whose message begins with the file's name."""
    try:
        with open(file, "rb") as opened:
            content = opened.read(max_bytes + 1)
        if len(content) > max_bytes:
            raise ValueError(f"larger than {max_bytes >> 10} KiB")
        return decoded_text(content)
    except OSError as error:
        raise ValueError(f"{file}: {error.strerror}") from error
    except ValueError as error:
        raise ValueError(f"{file}: {error}") from error
