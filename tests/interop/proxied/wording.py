"""What a command's messages claim. Their wording may change, so each pattern is as loose as its check allows."""

import re
from collections.abc import Sequence

DOUBT = re.compile(r"\bunknown\b(?! (topic|member|producer|server|leader))|\b(may|might|whether|possibly|perhaps)\b|not known|in doubt")
# As in `stdin:3`, `stdin:3 to stdin:5` or `lines 3 to 5`.
LINES = re.compile(r"(?:stdin:|\blines? )(\d+)(?:(?: to |-)(?:stdin:)?(\d+))?")
FAILED_COUNT = re.compile(r"(\d+) of (\d+) (?:records|lines)")
STORED = re.compile(r"(?<!not )\b(was|were|is|are) (written|stored|acknowledged)")
NO_COMMIT = re.compile(r"\b(no records?|no lines?|nothing) (were|was|is|are) committed")
LAST_COMMITTED = re.compile(r"after \S+:(\d+) (were|was|is|are) not committed")
# What a message may say in place of the name of an error that contains the key. The empty key is for faults without an error.
CAUSES = {
    "": r"broker|connect|respon|answer|time|offset|throttl|leader|cluster",
    "AUTHORIZATION": r"authoriz|permi|denied|may not",
    "PRODUCER_FENCED": r"fenced|taken",
    "INVALID_PRODUCER_EPOCH": r"fenced|taken",
    "INVALID_PRODUCER_ID_MAPPING": r"fenced|taken|expired|forgot",
    "UNKNOWN_PRODUCER_ID": r"forgot",
    "UNKNOWN_TOPIC": r"not exist|no longer exists|no such|no topic|deleted|missing|lacks",
    "LEADER_NOT_AVAILABLE": r"leader",
    "COORDINATOR": r"coordinator",
    "UNKNOWN_MEMBER_ID": r"member",
    "OUT_OF_ORDER": r"order|sequence|forgot",
    "CORRUPT_MESSAGE": r"corrupt|damage",
    "TOO_LARGE": r"large",
}


def admits_doubt(said: str) -> bool:
    return bool(DOUBT.search(said))


def names_cause(said: str, error: str) -> bool:
    if not error:
        return bool(re.search(CAUSES[""], said))
    return error in said or any(re.search(words, said) for part, words in CAUSES.items() if part and part in error)


def names_passed_offsets(said: str) -> bool:
    return bool(re.search(r"^error: .*\bskipping offsets? \d", said, re.MULTILINE))


def warns_of_duplicates(said: str) -> bool:
    return bool(re.search(r"twice|duplicate|more than once", said))


def warns_of_order(said: str) -> bool:
    return bool(re.search(r"\border\b|before|after", said))


def calls_topic_new(said: str) -> bool:
    return bool(re.search(r"was deleted|recreated|created again|from its beginning", said))


def tells_of_truncation(said: str) -> bool:
    return bool(re.search(r"truncat|diverg|shorter|has lost|other records|replaced", said))


def names_newer_kafka(said: str) -> bool:
    return bool(re.search(r"Kafka (2\.[5-8]|[34]\.\d)", said))


def calls_unsupported(said: str) -> bool:
    return names_newer_kafka(said) or "support" in said


def reports_change(lines: Sequence[str], messages: Sequence[str]) -> bool:
    """A command that has changed something prints the result, or a message that is no complaint."""
    return bool(lines) or any(not message.startswith(("error", "warning", " ")) for message in messages)


def false_claims(messages: Sequence[str], stored: set[int], missing: set[int]) -> list[str]:
    """Of a `produce` without transactions that has failed. Lines are given by their numbers."""
    said = "\n".join(messages)
    if "nothing was written" in said:
        return [f"it says that nothing was written, but has stored lines {sorted(stored)}"] if stored else []
    failures = "\n".join(message for message in messages if message.startswith("error") and not STORED.search(message))
    # A range spans the lines of other partitions too, so only its ends are sure to be meant.
    ranges = [(int(first), int(last or first)) for first, last in LINES.findall(failures)]
    ends = {number for pair in ranges for number in pair}
    spanned = {number for first, last in ranges for number in range(first, last + 1)}
    problems = []
    if ends & stored and not admits_doubt(said):
        problems.append(f"it reports a failure without any doubt, but has stored lines {sorted(ends & stored)}")
    counts = FAILED_COUNT.findall(said)
    if not counts:
        if missing and not LINES.search(said) and not admits_doubt(said):
            problems.append("it does not say what is stored")
        return problems
    failed, read = max(int(failed) for failed, _ in counts), max(int(read) for _, read in counts)
    lost = {number for number in missing if number <= read}
    if (len(lost) > failed and len(counts) == 1 and not lost <= spanned) or (len(spanned) >= failed and not lost <= spanned):
        problems.append(f"it counts lines as stored that are missing: {sorted(lost - spanned)}")
    return problems


def has_only_errors_of_groups(messages: Sequence[str]) -> bool:
    errors = [message for message in messages if message.startswith("error")]
    return all(re.match(r"error: groups? .*\bnot copied", error) for error in errors)


def false_claims_of_commits(messages: Sequence[str], committed: int, count: int) -> list[str]:
    """Of a transactional `produce` that has failed, after so many of `count` lines were committed."""
    said = "\n".join(messages)
    has_doubt = admits_doubt(said)
    if last := LAST_COMMITTED.search(said):
        is_true = committed == int(last[1]) or (has_doubt and committed > int(last[1]))
    elif NO_COMMIT.search(said):
        is_true = committed == 0
    elif "aborted" in said:
        is_true = committed < count or has_doubt
    else:
        return [] if committed == 0 or has_doubt or "committed" in said else ["it does not say what is committed"]
    return [] if is_true else [f"what it says of its transactions is false: {committed} lines are committed"]
