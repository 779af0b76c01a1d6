"""S3, served by moto or by MinIO."""

import shutil
import sys
from pathlib import Path

from scenario.ports import HOST, free_port
from scenario.store import BUCKET, PREFIX, start_server, write_key

KEY = {"aws_access_key_id": "made-up-id", "aws_secret_access_key": "made-up-secret"}
REGION = "us-east-1"


class S3:
    """moto, which does not check signatures."""

    def __init__(self, folder: Path) -> None:
        # This import is slow, and most scenarios of this package need no S3.
        import boto3

        port = free_port()
        self.start(port, folder)
        self.endpoint = f"http://{HOST}:{port}"
        lines = "".join(f"{name} = {value}\n" for name, value in KEY.items())
        self.key_file = write_key(folder / "s3.key", lines)
        self.client = boto3.client("s3", endpoint_url=self.endpoint, region_name=REGION, **KEY)
        self.client.create_bucket(Bucket=BUCKET)

    def start(self, port: int, folder: Path) -> None:
        command = [sys.executable, "-m", "moto.server", "-H", HOST, "-p", str(port)]
        start_server(command, port, folder, {"AWS_EC2_METADATA_DISABLED": "true"})

    def settings(self, node: str) -> dict[str, str]:
        return {
            "tier_url": f"s3://{BUCKET}/{PREFIX}",
            "tier_endpoint": self.endpoint,
            "tier_region": REGION,
            "tier_key_file": self.key_file,
        }

    def names(self) -> list[str]:
        pages = self.client.get_paginator("list_objects_v2").paginate(Bucket=BUCKET)
        return [one["Key"] for page in pages for one in page.get("Contents", [])]


class Minio(S3):
    def start(self, port: int, folder: Path) -> None:
        command = [str(shutil.which("minio")), "server", f"--address={HOST}:{port}", "objects"]
        variables = {
            "MINIO_ROOT_USER": KEY["aws_access_key_id"],
            "MINIO_ROOT_PASSWORD": KEY["aws_secret_access_key"],
            "MINIO_BROWSER": "off",
            "MINIO_UPDATE": "off",
        }
        start_server(command, port, folder, variables)
