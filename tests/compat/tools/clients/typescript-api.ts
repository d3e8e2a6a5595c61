/**
 * Prints the interface of the built TypeScript client in the current folder, one fact a line.
 *
 * An input has a line for each type that it accepts, and one that lists
 * all its required parts. A type that the package does not export is described where it is used.
 */

import { readFileSync } from "node:fs";
import ts from "typescript";

/** A program passes an input to the package, and gets an output from it. */
type Direction = "input" | "output";

interface Manifest {
  exports: Record<string, string>;
}

const facts = new Set<string>();
const entries = entryPoints();
const program = ts.createProgram([...entries.values()], {
  strict: true,
  module: ts.ModuleKind.NodeNext,
  lib: ["lib.es2023.d.ts"],
  types: ["node"],
});
const checker = program.getTypeChecker();
const exported = new Map<ts.Symbol, string>();
const described = new Set<string>();

function main(): void {
  for (const [entry, file] of entries) {
    const source = program.getSourceFile(file);
    const module = source && checker.getSymbolAtLocation(source);
    if (!module) throw new Error(`${file} is missing; run \`npm run build\``);
    for (const value of checker.getTypeOfSymbol(module).getProperties()) {
      facts.add(`"${entry}" exports the value ${value.name}`);
    }
    for (const symbol of checker.getExportsOfModule(module)) {
      facts.add(`"${entry}" exports ${symbol.name}`);
      exported.set(
        symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol,
        symbol.name,
      );
    }
  }
  for (const [symbol, name] of exported) describeExport(symbol, name);
  // The remaining interfaces are the bases of options.
  for (const [symbol, name] of exported) {
    if (symbol.flags & ts.SymbolFlags.Interface && !described.has(`output ${name}`))
      describeNamed(symbol, "input");
  }
  console.log([...facts].sort().join("\n"));
}

/** Returns the declaration file of each path that a program can import. */
function entryPoints(): Map<string, string> {
  const manifest = JSON.parse(readFileSync("package.json", "utf8")) as Manifest;
  const files = new Map<string, string>();
  for (const [entry, target] of Object.entries(manifest.exports)) {
    if (!target.endsWith(".js")) continue;
    files.set(entry, target.replace(/\.js$/, ".d.ts"));
    // A target without conditions serves both.
    for (const condition of ["import", "require"]) facts.add(`"${entry}" supports ${condition}`);
  }
  return files;
}

function describeExport(symbol: ts.Symbol, name: string): void {
  const isValue = [...entries.keys()].some((entry) => facts.has(`"${entry}" exports the value ${name}`));
  if (isValue) describeMembers(`typeof ${name}`, checker.getTypeOfSymbol(symbol), "output");
  const type = checker.getDeclaredTypeOfSymbol(symbol);
  if (type.isClass()) {
    for (const base of checker.getBaseTypes(type)) facts.add(`${name} extends ${base.symbol.name}`);
    describeNamed(symbol, "output");
  } else if (type.isUnion()) {
    describe(name, type, "input");
  }
}

function describe(path: string, type: ts.Type, direction: Direction): void {
  const choices = choicesOf(path, type, direction);
  if (direction === "input") {
    for (const choice of choices) facts.add(`${path} accepts ${choice}`);
    return;
  }
  // An output may gain string literals, and nothing else.
  const isLiteral = (choice: string) => choice.startsWith('"');
  for (const literal of choices.filter(isLiteral)) facts.add(`${path} may be ${literal}`);
  const kinds = new Set(choices.map((choice) => (isLiteral(choice) ? "a literal" : choice)));
  facts.add(`${path} gives ${[...kinds].join(" | ")}`);
}

function choicesOf(path: string, type: ts.Type, direction: Direction): string[] {
  return (type.isUnion() ? type.types : [type]).map((member) => nameOf(path, member, direction)).sort();
}

/** Returns the name of a type, and describes the types of the package that it consists of. */
function nameOf(path: string, type: ts.Type, direction: Direction): string {
  if (!(type.flags & (ts.TypeFlags.Object | ts.TypeFlags.Intersection))) return checker.typeToString(type);
  const symbol = type.aliasSymbol && exported.has(type.aliasSymbol) ? type.aliasSymbol : type.getSymbol();
  const isNamed = symbol && (exported.has(symbol) || (isForeign(symbol) && symbol.name !== "__type"));
  // Options are compared by their members, so that a function can move to a wider type of options.
  const isOptions = direction === "input" && /\(\d+\)$/.test(path) && symbol && !isForeign(symbol);
  if (!checker.isTupleType(type) && (!isNamed || isOptions)) {
    if (symbol) describeNamed(symbol, direction);
    describeMembers(path, type, direction);
    return type.getCallSignatures().length > 0 ? "a function" : "an object";
  }
  // A program only passes back an object with methods, such as a delivery.
  const hasMethods = type.getProperties().some((property) => property.flags & ts.SymbolFlags.Method);
  if (symbol) describeNamed(symbol, hasMethods ? "output" : direction);
  const reference = type as Partial<ts.TypeReference>;
  const parameters = reference.target?.typeParameters ?? [];
  const given = parameters.length > 0 ? checker.getTypeArguments(type as ts.TypeReference) : [];
  const names = given
    .slice(0, parameters.length)
    .map((argument, index) => choicesOf(`${path}<${index}>`, argument, direction).join(" | "));
  return (symbol?.name ?? "Tuple") + (names.length > 0 ? `<${names.join(", ")}>` : "");
}

function describeNamed(symbol: ts.Symbol, direction: Direction): void {
  const name = exported.get(symbol);
  if (name === undefined || described.has(`${direction} ${name}`)) return;
  described.add(`${direction} ${name}`);
  describeMembers(name, checker.getDeclaredTypeOfSymbol(symbol), direction);
}

function describeMembers(path: string, type: ts.Type, direction: Direction): void {
  const properties = type.getProperties().filter(isPublic);
  for (const property of properties) {
    const name = checker.symbolToString(property);
    describe(`${path}.${name}`, checker.getTypeOfSymbol(property), direction);
  }
  if (direction === "input") {
    const required = properties.filter((property) => !(property.flags & ts.SymbolFlags.Optional));
    const names = required.map((property) => checker.symbolToString(property)).sort();
    facts.add(`${path} requires (${names.join(", ")})`);
  }
  const values = type.getStringIndexType();
  if (values) describe(`${path}[string]`, values, direction);
  for (const signature of type.getCallSignatures()) describeCall(path, signature, direction);
  for (const signature of type.getConstructSignatures()) {
    if (!signature.declaration || !isHidden(signature.declaration)) {
      describeCall(`new ${path}`, signature, direction);
    }
  }
}

function describeCall(path: string, signature: ts.Signature, direction: Direction): void {
  const opposite = direction === "input" ? "output" : "input";
  const required: number[] = [];
  for (const [index, parameter] of signature.parameters.entries()) {
    describe(`${path}(${index})`, checker.getTypeOfSymbol(parameter), opposite);
    if (!checker.isOptionalParameter(parameter.valueDeclaration as ts.ParameterDeclaration))
      required.push(index);
  }
  // A callback may ignore further arguments.
  if (direction === "output") facts.add(`${path} requires (${required.join(", ")})`);
  describe(`${path}()`, signature.getReturnType(), direction);
}

function isPublic(property: ts.Symbol): boolean {
  const isInternal = property.name === "prototype" || property.name.startsWith("#");
  return !isInternal && !isForeign(property) && !property.declarations?.some(isHidden);
}

function isHidden(declaration: ts.Declaration): boolean {
  return (ts.getCombinedModifierFlags(declaration) & ts.ModifierFlags.NonPublicAccessibilityModifier) !== 0;
}

function isForeign(symbol: ts.Symbol): boolean {
  return (
    symbol.declarations?.some((node) => node.getSourceFile().fileName.includes("node_modules/")) ?? false
  );
}

main();
