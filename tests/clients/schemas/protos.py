"""Protobuf files, and their classes from Google's compiler."""

import subprocess
import sys
from pathlib import Path
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

PLACE = 'syntax = "proto3";\npackage common;\nmessage Place { string city = 1; }\n'
ORDER = """syntax = "proto3";
package shop;
import "common/place.proto";
import "google/protobuf/timestamp.proto";

// One order.
message Order {
  enum State { NEW = 0; PAID = 1; }
  string customer = 1;
  uint64 total = 2;
  State state = 3;
  google.protobuf.Timestamp at = 4;
  common.Place place = 5;
  map<string, int32> lines = 6;
  optional string note = 7;
  message Refund { string customer = 1; }
}
"""


def save(folder: Path, name: str, text: str) -> Path:
    (file := folder / name).parent.mkdir(parents=True, exist_ok=True)
    file.write_bytes(text.encode())
    return file


def classes(folder: Path, name: str, *messages: str) -> list[Any]:
    compiled, pool = folder / "compiled.bin", descriptor_pool.DescriptorPool()
    flags = ["-I.", "--include_imports", f"--descriptor_set_out={compiled}", name]
    command = [sys.executable, "-m", "grpc_tools.protoc", *flags]
    subprocess.run(command, cwd=folder, check=True, timeout=60)
    for file in descriptor_pb2.FileDescriptorSet.FromString(compiled.read_bytes()).file:
        pool.Add(file)
    return [message_factory.GetMessageClass(pool.FindMessageTypeByName(it)) for it in messages]


def order_classes(folder: Path) -> list[Any]:
    save(folder, "common/place.proto", PLACE)
    save(folder, "order.proto", ORDER)
    return classes(folder, "order.proto", "shop.Order", "shop.Order.Refund")
