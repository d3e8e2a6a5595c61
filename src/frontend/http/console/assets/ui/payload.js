// Shows a payload as indented JSON, text or base64.

import { h } from "../lib/dom.js";
import { bytes, count, isJson } from "../lib/format.js";
import { card, copyButton } from "./blocks.js";

const SHOWN_LENGTH_MAX = 20_000;
const INDENT_DEPTH_MAX = 20;
const TOKEN = /"(?:[^"\\]|\\.)*"|\{\s*\}|\[\s*\]|[{}[\],:]|[^\s{}[\],:"]+/g;

/**
 * @param {Api.Payload} content
 * @param {string} [title]
 */
export function payloadCard({ encoding, payload, payload_base64 }, title = "Payload") {
  const text = payload ?? payload_base64;
  if (!text) return card(title, h("p.blank", {}, encoding ? "It is empty." : "It is no longer retained."));
  const isCut = text.length > SHOWN_LENGTH_MAX;
  const isIndented = encoding === "text" && !isCut && isJson(text);
  const kind = encoding === "base64" ? "Binary, as base64" : isIndented ? "JSON" : "Text";
  const size = encoding === "base64" ? Math.floor(text.replace(/=+$/, "").length * 0.75) : new Blob([text]).size;
  return card(title, [
    h("pre.payload", { tabindex: 0 }, isIndented ? indent(text) : text.slice(0, SHOWN_LENGTH_MAX)),
    isCut && h("p.note", {}, `These are the first ${count(SHOWN_LENGTH_MAX)} characters.`),
  ], [h("small", {}, `${kind} · ${bytes(size)}`), copyButton(text)]);
}

/**
 * Indents valid JSON by its tokens. Parsing it would round large numbers.
 * @param {string} json
 */
function indent(json) {
  let depth = 0;
  const newline = () => `\n${"  ".repeat(Math.min(depth, INDENT_DEPTH_MAX))}`;
  return (json.match(TOKEN) ?? []).map((token, index, tokens) => {
    if (token === "{" || token === "[") depth++;
    if (token === "}" || token === "]") depth--;
    if (token === "{" || token === "[" || token === ",") return token + newline();
    if (token === "}" || token === "]") return newline() + token;
    if (token === ":") return ": ";
    return h(tokens[index + 1] === ":" ? "span.key" : token.startsWith('"') ? "span.string" : "span", {}, token);
  });
}
