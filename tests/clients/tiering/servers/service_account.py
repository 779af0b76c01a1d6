"""A made-up service account of Google Cloud. Clients sign their own tokens with its key."""

import json
from base64 import urlsafe_b64decode

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
)


class ServiceAccount:
    def __init__(self) -> None:
        self.key = rsa.generate_private_key(65537, 2048)

    def key_text(self) -> str:
        pem = self.key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        document = {
            "type": "service_account",
            "client_email": "tests@pyralog.invalid",
            "private_key_id": "made-up",
            "private_key": pem.decode(),
        }
        return json.dumps(document)

    def has_signed(self, token: str) -> bool:
        claims, _, encoded = token.rpartition(".")
        try:
            signature = urlsafe_b64decode(encoded + "==")
            self.key.public_key().verify(signature, claims.encode(), padding.PKCS1v15(), SHA256())
        except (InvalidSignature, ValueError):
            return False
        return True
