"""Reads `cargo metadata`, and names each dependency on a folder that comes later in the arguments."""

import json
import sys
from pathlib import Path


def layer_of(folder: str, order: list[str]) -> int | None:
    for layer, name in enumerate(order):
        if folder == name or (name.endswith("/") and folder.startswith(name)):
            return layer
    return None


def main() -> None:
    order = sys.argv[1:]
    workspace = json.load(sys.stdin)
    root = workspace["workspace_root"]

    for package in workspace["packages"]:
        folder = str(Path(package["manifest_path"]).parent.relative_to(root))
        if folder.startswith(("tests/", "benches/")):
            continue
        layer = layer_of(folder, order)
        if layer is None:
            print(f"{folder} is no folder that .ci/check knows")
            continue

        for dependency in package["dependencies"]:
            if dependency["kind"] == "dev" or "path" not in dependency:
                continue
            used = str(Path(dependency["path"]).relative_to(root))
            used_layer = layer_of(used, order)
            if used_layer is None or used_layer > layer:
                print(f"{folder} depends on {used}, which is not below it")


if __name__ == "__main__":
    main()
