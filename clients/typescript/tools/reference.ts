/** Prints docs/clients/typescript-api.md from the declarations of the built package in the current folder. */

import { readFileSync } from "node:fs";
import ts from "typescript";

interface Export {
  symbol: ts.Symbol;
  declaration: ts.Declaration;
  /** The name under which a program imports its module. */
  module: string;
}

const HEADING = `# TypeScript API

The exports of \`chronon-client\`. [The client's page](python-and-typescript.md) and [tasks](../guides/tasks.md)
explain them, and an editor shows the notes on each field.
\`npm run reference\` in \`clients/typescript\` writes this page.`;

const manifest = JSON.parse(readFileSync("package.json", "utf8")) as {
  name: string;
  exports: Record<string, string>;
};
const entries = Object.entries(manifest.exports)
  .filter(([, target]) => target.endsWith(".js"))
  .map(([entry, target]) => ({
    module: manifest.name + entry.slice(1),
    file: target.replace(/\.js$/, ".d.ts"),
  }));
const program = ts.createProgram(
  entries.map(({ file }) => file),
  { strict: true, module: ts.ModuleKind.NodeNext, types: ["node"] },
);
const checker = program.getTypeChecker();

function main(): void {
  const all = entries.flatMap(({ module, file }) => exportsOf(module, file));
  const classes = all.filter(({ declaration }) => ts.isClassDeclaration(declaration));
  const errors = classes.filter(({ symbol }) => symbol.name.endsWith("Error"));
  const functions = all.filter(({ declaration }) => ts.isFunctionDeclaration(declaration));
  const types = all.filter((each) => !classes.includes(each) && !functions.includes(each));
  const sections = [
    HEADING,
    ...classes.filter((each) => !errors.includes(each)).map(({ symbol }) => classSection(symbol)),
    "## Functions",
    table(
      ["Function", "Module", "Meaning"],
      functions.map(({ symbol, declaration, module }) => [
        signatureOf(declaration),
        code(module),
        summaryOf(symbol),
      ]),
    ),
    "## Errors",
    table(["Error", "Extends", "Meaning"], errors.map(errorRow)),
    "## Types",
    table(["Type", "Fields or values"], types.map(typeRow)),
  ];
  console.log(sections.join("\n\n"));
}

function exportsOf(module: string, file: string): Export[] {
  const source = program.getSourceFile(file);
  const symbol = source && checker.getSymbolAtLocation(source);
  if (!symbol) throw new Error(`${file} is missing; run \`npm run build\``);
  return checker
    .getExportsOfModule(symbol)
    .map((each) => (each.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(each) : each))
    .map((each) => ({ symbol: each, declaration: each.declarations?.[0] as ts.Declaration, module }))
    .sort((a, b) => a.symbol.name.localeCompare(b.symbol.name, "en"));
}

function classSection(symbol: ts.Symbol): string {
  const rows = memberRows(symbol, "");
  return [`## ${symbol.name}`, summaryOf(symbol), table(["Member", "Meaning"], rows)].join("\n\n");
}

/** A family of calls, such as `client.events`, is listed through its property. */
function memberRows(symbol: ts.Symbol, prefix: string): string[][] {
  const { members } = symbol.valueDeclaration as ts.ClassDeclaration;
  return members.filter(isPublic).flatMap((member) => {
    const type = ts.isPropertyDeclaration(member) ? checker.getTypeAtLocation(member) : undefined;
    const isFamily = type?.isClass() && checker.getBaseTypes(type)[0]?.symbol.name === "Resource";
    if (type && isFamily) return memberRows(type.symbol, `${member.name?.getText()}.`);
    const note = ts.getJSDocCommentsAndTags(member).find(ts.isJSDoc)?.comment;
    return [[signatureOf(member, prefix), firstSentence(ts.getTextOfJSDocComment(note) ?? "")]];
  });
}

function errorRow({ symbol }: Export): string[] {
  const [base] = checker.getBaseTypes(checker.getDeclaredTypeOfSymbol(symbol) as ts.InterfaceType);
  return [code(symbol.name), code(base?.symbol.name ?? ""), summaryOf(symbol)];
}

function typeRow({ symbol, declaration }: Export): string[] {
  const type = checker.getDeclaredTypeOfSymbol(symbol);
  const variants = type.isUnion() ? type.types : [type];
  const isRecord = variants.every(({ flags }) => flags & (ts.TypeFlags.Object | ts.TypeFlags.Intersection));
  const fields = isRecord
    ? variants.flatMap((variant) => variant.getProperties().map(({ name }) => name))
    : [];
  const names = [...new Set(fields)].filter((name) => !name.startsWith("__@"));
  if (names.length > 0 || !ts.isTypeAliasDeclaration(declaration))
    return [code(symbol.name), code(names.join(", "))];
  const isComputed = ts.isConditionalTypeNode(declaration.type);
  return [code(symbol.name), isComputed ? summaryOf(symbol) : code(declaration.type.getText())];
}

function isPublic(member: ts.ClassElement): boolean {
  const isHidden = ts.getCombinedModifierFlags(member) & ts.ModifierFlags.NonPublicAccessibilityModifier;
  return !isHidden && !(member.name && ts.isPrivateIdentifier(member.name));
}

/** Leaves out modifiers and type parameters. */
function signatureOf(declaration: ts.Declaration, prefix = ""): string {
  if (!ts.isFunctionLike(declaration)) return code(declaration.getText().replace(/^readonly |;$/g, ""));
  const name = declaration.name?.getText() ?? "constructor";
  const parameters = declaration.parameters.map((parameter) => {
    const label = ts.isIdentifier(parameter.name) ? parameter.name.text : "options";
    const type = parameter.type?.getText().replace(/\/\*\*.*?\*\//gs, "");
    return `${label}${parameter.questionToken ? "?" : ""}${type === "string" ? "" : `: ${type}`}`;
  });
  const result = declaration.type ? `: ${declaration.type.getText()}` : "";
  return code(`${prefix}${name}(${parameters.join(", ")})${result}`);
}

function summaryOf(symbol: ts.Symbol): string {
  return firstSentence(ts.displayPartsToString(symbol.getDocumentationComment(checker)));
}

function firstSentence(text: string): string {
  return text.replace(/\s+/g, " ").split(/(?<=\.) /)[0] ?? "";
}

function code(text: string): string {
  return `\`${text.replace(/\s+/g, " ").replaceAll("; }", " }")}\``;
}

function table(header: string[], rows: string[][]): string {
  const line = (cells: string[]) => `| ${cells.map((cell) => cell.replaceAll("|", "\\|")).join(" | ")} |`;
  return [line(header), `|${"---|".repeat(header.length)}`, ...rows.map(line)].join("\n");
}

main();
