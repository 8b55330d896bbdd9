"""Validates a manifest against the schemas of Kubernetes, which admit no unknown field, and prints its objects as JSON.

    manifest.py FILE [VERSION…]
"""

import json
import sys
from pathlib import Path

import yaml

objects = list(yaml.safe_load_all(Path(sys.argv[1]).read_text()))
for version in sys.argv[2:]:
    import kubernetes_validate

    for one in objects:
        kubernetes_validate.validate(one, version, strict=True)
json.dump(objects, sys.stdout)
