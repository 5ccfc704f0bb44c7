"""Finds mutants, and writes them into source text.

    turn    turns a comparison: `a < b` becomes `a >= b`, `==` becomes `!=`
    drop    drops a condition: a side of `&&` or `||`, the guard of a match arm, a filter
    bound   moves a bound by one: `<` and `<=` change places, `+ 1` and `- 1` go
    skip    leaves out a statement: a call, an assignment, an `if` without `else`

A hash of file, function, rule and original text names a mutant, so an edit elsewhere does not change its name.

Caveats: the arguments of macros are not parsed. The text has the planted bugs in it, so line numbers may be a few off.
"""

import hashlib
import re
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

import planted
import tree_sitter_rust
from tree_sitter import Language, Node, Parser

CORE = Path("src/core")
MODULES = "embedded", "node", "protocol", "ring", "storage"
DRAWN, DRAWN_MODULES = 200, ("node", "protocol")
# Tests and their models, simulated disks, code for other systems, and the bytes of frames.
SPARED_FILES = re.compile(r"\b(tests|testing|naive|disk/(faulty|memory|real/paths)|protocol/wire)\b")
SPARED_ATTRIBUTES = re.compile(r"#\[cfg\((all\()?(test|kvsim_bugs|windows|not\(unix)")
SPARED_TEXT = re.compile(r"planted!|assert\w*!|\.reserve\(|\.shrink_to")
CONSTANTS = {"const_item", "static_item", "const_block", "enum_item", "array_type", "type_arguments"}
STATEMENTS = {"call_expression", "try_expression", "assignment_expression", "compound_assignment_expr"}
ORDERS = {"<": "lt", "<=": "le", ">": "gt", ">=": "ge"}

# In a template, {0} is the original text; {1} and {3} are its operands.
ON = "crate::mutant::on({index})"
TRUE, FALSE = "(({0}) || " + ON + ")", "(({0}) && !" + ON + ")"


@dataclass(eq=False)
class Mutant:
    name: str
    path: Path
    node: Node
    function: Node
    template: str

    @property
    def module(self):
        return module_of(self.path)

    def __str__(self):
        return f"{self.name}  {self.path}:{lines(self.node)[0]}  {' '.join(text(self.node).split())[:80]}"


def draw(seed):
    """Returns a random sample of all mutants of the node and its protocol. Nobody has written tests for it."""
    mutants = find_in(DRAWN_MODULES)
    return sorted(mutants, key=lambda mutant: hashlib.sha256(f"{seed} {mutant.name}".encode()).digest())[:DRAWN]


def find_in(modules):
    paths = [path for path in sorted(CORE.rglob("*.rs")) if module_of(path) in modules]
    return [mutant for path in paths if not SPARED_FILES.search(str(path)) for mutant in find(path)]


def find(path):
    """Yields all possible mutants of a file."""
    seen = Counter()
    tree = Parser(Language(tree_sitter_rust.language())).parse(planted.source(path))
    for parent, function in walk(tree.root_node):
        for rule, node, template in changes(parent):
            if SPARED_TEXT.search(text(node)) or node.type in ("let_condition", "let_chain"):
                continue
            place = f"{path.relative_to(CORE)}:{text(field(function, 'name'))}:{rule}"
            key = place + "".join(text(node).split())
            seen[key] += 1
            digest = hashlib.sha256(f"{key}{seen[key]}".encode()).hexdigest()
            yield Mutant(f"{place}:{digest[-4:]}", path, node, function, template)


def changes(node):
    """Yields rule, changed node and template for each rule that applies at a node."""
    if node.type == "binary_expression":
        left, operator, right = field(node, "left"), text(field(node, "operator")), field(node, "right")
        if operator in ORDERS:
            yield "bound", node, "crate::mutant::bound({index}, &({1}), &({3}), PartialOrd::" + ORDERS[operator] + ")"
        if operator in (*ORDERS, "==", "!="):
            yield "turn", node, "(({0}) != " + ON + ")"
        if operator in ("+", "-") and text(right) == "1":
            yield "bound", node, "({1} {2} (if " + ON + " {{ 0 }} else {{ 1 }}))"
        if operator in ("&&", "||"):
            sides = [side for side in (left, right) if text(field(side, "operator")) != operator]
            yield from (("drop", side, TRUE if operator == "&&" else FALSE) for side in sides)
    elif node.type == "let_chain":
        yield from (("drop", part, TRUE) for part in node.named_children if not part.is_extra)
    elif node.type == "match_pattern" and field(node, "condition"):
        yield "drop", field(node, "condition"), TRUE
    elif node.type == "closure_expression" and text(field(node.parent.parent, "function")).endswith(".filter"):
        yield "drop", field(node, "body"), TRUE
    elif node.type == "if_expression" and not field(node, "alternative"):
        yield "skip", field(node, "consequence"), "{{ if !" + ON + " {0} }}"
    elif node.type == "expression_statement" and node.children[0].type in STATEMENTS:
        # The rule above has the only statement of an `if`.
        owner = node.parent.parent
        if owner.type != "if_expression" or field(owner, "alternative") or node.parent.named_child_count > 1:
            yield "skip", node, "if !" + ON + " {{ {0} }};"


def walk(node, function=None):
    """Yields the nodes of production code, each with its function."""
    for child in node.named_children:
        if not is_spared(child):
            if function:
                yield child, function
            yield from walk(child, child if child.type == "function_item" else function)


def is_spared(node):
    before = node.prev_named_sibling
    while before and before.type in ("attribute_item", "line_comment"):
        if SPARED_ATTRIBUTES.match(text(before)):
            return True
        before = before.prev_named_sibling
    match node.type:
        case "function_item":
            return re.search(r"\bconst fn|fn fmt", text(node).partition("\n")[0])
        case "block":
            condition = text(field(node.parent, "condition"))
            return condition.startswith("planted!") and "||" not in condition
        case "if_expression":
            return re.fullmatch(r"\{[^;]*\.shrink_to[^;]*;\s*\}", text(field(node, "consequence")))
        case "match_arm":
            return " if planted!" in text(field(node, "pattern"))
        case "binary_expression":
            return re.match(r"planted!\(\w+\) &&", text(node))
        case "call_expression":
            return re.search(r"(with_capacity|reserve|shrink_to)$", text(field(node, "function")))
    return node.type in CONSTANTS


def mutate(indices):
    """Returns the text of a file with its mutants in it. `indices` maps each to its number in the switch."""

    def render(node):
        inside = [mutant for mutant in indices if node.start_byte <= mutant.node.start_byte < node.end_byte]
        if not inside:
            return text(node)
        # Each part keeps the space before it, so line numbers stay.
        ends = [node.start_byte] + [child.end_byte for child in node.children]
        parts = [source[end : child.start_byte].decode() + render(child) for end, child in zip(ends, node.children)]
        result = "".join(parts) or text(node)
        # A template that takes the operands apart has to be the innermost.
        for mutant in sorted((one for one in inside if one.node == node), key=lambda one: "{0}" in one.template):
            changed = mutant.template.format(result, *parts, index=indices[mutant])
            result = changed + "\n" * (result.count("\n") - changed.count("\n"))
        return result

    first = next(iter(indices))
    source, root = planted.source(first.path), first.node
    while root.parent:
        root = root.parent
    return render(root) + "\n"


def module_of(path):
    return path.relative_to(CORE).parts[0].removesuffix(".rs")


def lines(node):
    return range(node.start_point[0] + 1, node.end_point[0] + 2)


def field(node, name):
    return node.child_by_field_name(name)


def text(node):
    return node.text.decode() if node else ""
