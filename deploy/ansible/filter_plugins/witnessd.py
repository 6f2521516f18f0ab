"""Sets keys in a YAML file, and keeps its comments and all other text."""

import json

import yaml
from ansible.errors import AnsibleFilterError


def set_keys(text, values):
    """Returns text with values, whose keys are paths such as instances.0.vip. A value of None changes nothing."""
    for path, value in values.items():
        if value is None:
            continue
        keys, value = path.split("."), json.loads(json.dumps(value), parse_int=str, parse_float=str)
        before = load(text)
        want = replace_value(before, keys, value)
        if want == before:
            continue
        text = edit_text(text, yaml.compose(text), keys, value)
        if load(text) != want:  # An anchor, for example, would carry the change to other keys.
            raise AnsibleFilterError("cannot set %s in this configuration: edit the file on the host" % path)
    return text


def load(text):
    """Reads every scalar as text, as the programs do."""
    return yaml.load(text, yaml.BaseLoader)


def replace_value(data, keys, value):
    if not keys:
        return value
    if isinstance(data, list):
        return [replace_value(item, keys[1:], value) if str(i) == keys[0] else item for i, item in enumerate(data)]
    data = data if isinstance(data, dict) else {}
    return {**data, keys[0]: replace_value(data.get(keys[0]), keys[1:], value)}


def edit_text(text, node, keys, value):
    if isinstance(node, yaml.SequenceNode):
        return edit_text(text, node.value[int(keys[0])], keys[1:], value)
    entry = "%s: %s" % (keys[0], json.dumps(replace_value(None, keys[1:], value), ensure_ascii=False))
    for key, child in node.value:
        if key.value != keys[0]:
            continue
        if keys[1:] and isinstance(child, yaml.CollectionNode) and child.value:
            return edit_text(text, child, keys[1:], value)
        return text[:key.start_mark.index] + entry + text[find_end(child):]
    first = node.value[0][0].start_mark
    return text[:first.index] + entry + (", " if node.flow_style else "\n" + " " * first.column) + text[first.index:]


def find_end(node):
    """Returns the end of a node's last value. The end mark of a block also covers the comments after it."""
    while isinstance(node, yaml.CollectionNode) and not node.flow_style:
        node = node.value[-1][1] if isinstance(node, yaml.MappingNode) else node.value[-1]
    return node.end_mark.index


class FilterModule:
    def filters(self):
        return {"witnessd_set_keys": set_keys}
