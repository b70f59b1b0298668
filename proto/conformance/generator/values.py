"""ttl.json: arithmetic on 64 bits."""

MAX_I64, MAX_U64 = 2**63 - 1, 2**64 - 1
NOW = 1_700_000_000_000


def ttl():
    """How a server turns a time to live into a deadline, and back."""
    deadlines = [
        {"ttl_ms": str(ttl), "now": str(now), "expires_at_ms": str(0 if ttl == 0 else min(now + ttl, MAX_U64))}
        for ttl in (0, 1, 2, 999, 60_000, 2**31, 2**53 + 1, MAX_I64 - 1, MAX_I64)
        for now in (0, 1, NOW, 2**48 - 1, MAX_I64, MAX_U64 - 1, MAX_U64)
    ]
    states = []
    for expires in (0, 1, NOW - 1, NOW, NOW + 1, NOW + 60_000, MAX_I64, MAX_U64):
        for now in (0, 1, NOW - 1, NOW, NOW + 1, MAX_U64):
            expired = expires != 0 and expires <= now
            state = {"expires_at_ms": str(expires), "now": str(now), "is_expired": expired}
            if not expired:
                state["ttl_ms_remaining"] = str(0 if expires == 0 else min(expires - now, MAX_I64))
            states.append(state)
    return {
        "deadlines": deadlines,
        "states": states,
        "refused_ttl_ms": [str(ttl) for ttl in (-1, -2, -60_000, -(2**31), -(2**53) - 1, -MAX_I64, -MAX_I64 - 1)],
    }
