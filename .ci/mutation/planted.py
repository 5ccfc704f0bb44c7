"""Plants the bugs of tests/campaign/planted/replacements.toml in source text. As a program, checks that all of them apply."""

import re
import sys
import tomllib
from pathlib import Path

LIST = Path("tests/campaign/planted/replacements.toml")
REPLACEMENTS = tomllib.loads(LIST.read_text())["replacement"]


def source(path):
    """Returns the bytes of a file, with its bugs planted."""
    content = path.read_bytes()
    for replacement in REPLACEMENTS:
        if Path(replacement["file"]) == path:
            content = replace(content, replacement)
    return content


def replace(content, replacement):
    pattern = rb"\s+".join(map(re.escape, replacement["old"].encode().split()))
    content, count = re.subn(pattern, lambda _: replacement["new"].encode(), content)
    if count != 1:
        sys.exit(
            f"{replacement['file']} has this code {count} times, not once:\n{replacement['old']}\n"
            f"hint: change its entry in {LIST}, so that it plants the same bug in the present code"
        )
    return content


def check():
    """Exits with an error unless every replacement applies, and every bug has one."""
    for replacement in REPLACEMENTS:
        if not Path(replacement["file"]).exists():
            sys.exit(f"{replacement['file']} does not exist\nhint: correct its path in {LIST}")
        source(Path(replacement["file"]))
    listed = set(re.findall(r'^ +([BL]\d+) "', LIST.with_name("bugs.rs").read_text(), re.MULTILINE))
    planted = set(re.findall(r"planted!\((\w+)\)", "".join(replacement["new"] for replacement in REPLACEMENTS)))
    if listed != planted:
        sys.exit(f"bugs.rs and {LIST} do not both have {', '.join(sorted(listed ^ planted))}")


if __name__ == "__main__":
    check()
