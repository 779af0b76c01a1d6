"""Certificates from `openssl`, and JWTs, as an operator's own tools would make them."""

import base64
import json
import subprocess
import time
from pathlib import Path

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import padding, rsa


def certificate(
    file: str, name: str, authority: str | None = None, days: int = 30, host: str = "10.0.0.1"
) -> tuple[str, str]:
    """Returns the files of a certificate and its key. Without an authority, it is one."""
    command = (
        f"openssl req -x509 -newkey rsa:2048 -nodes -days {days} -out {file}.pem -keyout {file}.key"
    )
    if authority:
        command += f" -CA {authority}.pem -CAkey {authority}.key -addext basicConstraints=CA:false"
        command += f" -addext subjectAltName=IP:{host}"
    subprocess.run(
        [*command.split(), "-utf8", "-subj", f"/CN={name}"], check=True, capture_output=True
    )
    return f"{file}.pem", f"{file}.key"


def encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class OpenIdProvider:
    """Writes its public keys to `jwks.json`."""

    def __init__(self) -> None:
        self.rsa = rsa.generate_private_key(65537, 2048)
        modulus = self.rsa.public_key().public_numbers().n
        key = {"kty": "RSA", "n": encode(modulus.to_bytes(256)), "e": "AQAB"}
        Path("jwks.json").write_text(json.dumps({"keys": [key]}))
        self.settings = {
            "oidc_jwks_file": "jwks.json",
            "oidc_issuer": "issuer",
            "oidc_audience": "pyralog",
        }

    def jwt(self) -> str:
        claims = {
            "iss": "issuer",
            "aud": ["pyralog"],
            "sub": "robot",
            "exp": int(time.time()) + 600,
        }
        signed = ".".join(encode(json.dumps(part).encode()) for part in ({"alg": "RS256"}, claims))
        signature = self.rsa.sign(signed.encode(), padding.PKCS1v15(), hashes.SHA256())
        return f"{signed}.{encode(signature)}"
