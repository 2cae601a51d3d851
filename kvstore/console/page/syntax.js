// Splits JSON and YAML into tokens for coloring. Pure. The tokens always add up to the input, so a
// mistake here can only give a wrong color.

const COLORED_MAX = 100_000; // characters; the rest stays plain, which bounds the number of elements
const QUOTED = String.raw`"(?:[^"\\\n]|\\.)*"`;
const JSON_TOKEN = new RegExp(String.raw`("(?:[^"\\\n]|\\.)*"?)(\s*:)?|-?\d[\d.eE+-]*|true|false|null`, "g");
const YAML_LINE = new RegExp(String.raw`^(\s*(?:- +)*)(?:(${QUOTED}|'[^']*'|[^\s#"'{[][^:#]*)(:(?:\s+|$)))?(.*)$`, "s");
const YAML_VALUE = new RegExp(String.raw`^(${QUOTED}|'[^']*'|.*?)((?:(?<=^|\s)#.*)?)$`, "s");
const LITERAL = /^(?:[-+]?\.?\d[\d._]*(?:[eE][-+]?\d+)?|true|false|null|~)$/i;
const YAML_LINES_CHECKED = 50;

/** Return `[kind, text]` pairs. A kind is "name", "string", "literal", "comment" or "" (plain). */
export function tokensOf(text, format) {
  const split = { json: jsonTokens, yaml: yamlTokens }[format];
  if (!split) return [["", text]];
  const cut = text.length <= COLORED_MAX ? text.length : text.lastIndexOf("\n", COLORED_MAX) + 1;
  return [...split(text.slice(0, cut)), ["", text.slice(cut)]].filter(([, part]) => part);
}

/** Whether text begins like a YAML document: at least two entries, and nothing else unindented. */
export function looksLikeYaml(text) {
  const lines = text.slice(0, COLORED_MAX).split(/\r?\n/, YAML_LINES_CHECKED).filter((line) => !/^\s*(?:#|$)|^---/.test(line));
  const isEntry = (line) => /^\s*(?:- |[\w"'./-]+:(?:\s|$))/.test(line);
  return lines.filter(isEntry).length >= 2 && lines.every((line) => isEntry(line) || /^\s/.test(line));
}

function* jsonTokens(text) {
  let end = 0;
  for (const match of text.matchAll(JSON_TOKEN)) {
    const [whole, quoted, colon] = match;
    yield ["", text.slice(end, match.index)];
    yield quoted ? [colon ? "name" : "string", quoted] : ["literal", whole];
    end = match.index + (quoted ?? whole).length;
  }
  yield ["", text.slice(end)];
}

function* yamlTokens(text) {
  let blockIndent = Infinity; // lines indented further than this belong to a block scalar
  for (const line of text.split(/(?<=\n)/)) {
    const content = line.trimEnd();
    const [, lead, name = "", colon = "", rest] = YAML_LINE.exec(content);
    if (content === "" || content.search(/\S/) > blockIndent) {
      yield ["string", line];
      continue;
    }
    const [, value, comment] = YAML_VALUE.exec(rest);
    const isBlock = /^[|>][-+\d]*$/.test(value.trim());
    blockIndent = isBlock ? (name ? lead.length : content.search(/\S/)) : Infinity;
    const kind = isBlock || /^(?:[{[&*!]|---)/.test(value) ? "" : LITERAL.test(value.trim()) ? "literal" : "string";
    yield* [["", lead], ["name", name], ["", colon], [kind, value], ["comment", comment], ["", line.slice(content.length)]];
  }
}
