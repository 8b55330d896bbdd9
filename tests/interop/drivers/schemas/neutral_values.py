"""The form in which drivers report the values that they read. See generated_values.py."""

import math
import struct
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)


def neutral(value: Any) -> Any:
    match value:
        case float():
            return "NaN" if math.isnan(value) else list(struct.pack(">d", value))
        case bytes():
            return list(value)
        case Decimal():
            sign, digits, _ = value.as_tuple()
            return str(int("-" * sign + "".join(map(str, digits))))
        case UUID():
            return str(value)
        case datetime():
            return (value.replace(tzinfo=UTC) - EPOCH) // timedelta(microseconds=1)
        case date():
            return (value - EPOCH.date()).days
        case time():
            return neutral(datetime.combine(EPOCH.date(), value))
        case list():
            return [neutral(item) for item in value]
        case dict():
            return {name: neutral(part) for name, part in value.items()}
    return value
