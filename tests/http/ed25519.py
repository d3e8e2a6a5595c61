"""Signs JWTs with a fixed Ed25519 key (RFC 8032), which the standard library cannot do."""

import base64
import hashlib
import json

P = 2**255 - 19
ORDER = 2**252 + 27742317777372353535851937790883648493
D = -121665 * pow(121666, -1, P) % P
BASE = (15112221349535400772501151409588531511454012693041857206046113283949847762202, 4 * pow(5, -1, P) % P)
SECRET = 2**254 + 8 * 12345


def add(one, other):
    (x1, y1), (x2, y2) = one, other
    product = D * x1 * x2 * y1 * y2
    return (x1 * y2 + x2 * y1) * pow(1 + product, -1, P) % P, (y1 * y2 + x1 * x2) * pow(
        1 - product, -1, P
    ) % P


def encoded_multiple(factor):
    point = (0, 1)
    for bit in bin(factor)[2:]:
        point = add(add(point, point), BASE) if bit == "1" else add(point, point)
    return (point[1] | (point[0] & 1) << 255).to_bytes(32, "little")


def scalar(data):
    return int.from_bytes(hashlib.sha512(data).digest(), "little") % ORDER


def base64url(data):
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


def key_set(secret=SECRET):
    return {"keys": [{"kty": "OKP", "crv": "Ed25519", "x": base64url(encoded_multiple(secret))}]}


def jwt(secret=SECRET, **claims):
    signed = ".".join(base64url(json.dumps(part).encode()) for part in ({"alg": "EdDSA"}, claims))
    nonce = scalar(signed.encode())
    commitment = encoded_multiple(nonce)
    proof = nonce + scalar(commitment + encoded_multiple(secret) + signed.encode()) * secret
    return f"{signed}.{base64url(commitment + (proof % ORDER).to_bytes(32, 'little'))}"
