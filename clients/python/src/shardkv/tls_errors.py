"""Why a connection has no TLS, in the words of the Swift client. "It" is the server."""

from __future__ import annotations

import ssl

# By OpenSSL's X509_V_ERR numbers.
_VERDICTS = {
    9: "its certificate is not valid yet: check the clocks of both hosts",
    10: "its certificate has expired",
    **dict.fromkeys((2, 7, 18, 19, 20, 21), "its certificate is from an unknown CA"),
    **dict.fromkeys(
        (62, 64),
        "its certificate is for another name: behind a forwarded port or a load balancer, "
        "set SHARDKV_TLS_SERVER_NAME to the node's name, or to one that all nodes share",
    ),
}
_REASONS = {
    "WRONG_VERSION_NUMBER": "the peer does not use TLS",
    "SSLV3_ALERT_CERTIFICATE_EXPIRED": "the peer rejected the local certificate: expired",
    "TLSV1_ALERT_UNKNOWN_CA": "the peer rejected the local certificate: unknown CA",
    "TLSV13_ALERT_CERTIFICATE_REQUIRED": "the peer requires a client certificate",
}


def describe(error: BaseException) -> str:
    """Any other error keeps its own text."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return _VERDICTS.get(error.verify_code, f"its certificate is refused: {error.verify_message}")
    if isinstance(error, ssl.SSLError):
        return _REASONS.get(getattr(error, "reason", ""), str(error))
    return str(error)
