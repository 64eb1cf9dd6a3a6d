// usage: node api.js INDEX.ts
//
// Prints what a module exports, for `cargo xtask compat`, in the format of crates/compat/src/listing.rs.
//
// Exported and foreign types appear by name. Other types appear by structure, so they can be renamed. Compatible additions
// are separate facts: optional members, optional parameters, and each type that a parameter accepts.

import { resolve } from "node:path";
import { API, formatDiagnostics, ModifierFlags, SymbolFlags, TypeFormatFlags } from "typescript/sync";

/** @import { Signature, Symbol as Declared, Type, TypeParameter } from "typescript/sync" */

const index = resolve(process.argv[2] ?? "");
const root = resolve(import.meta.dirname, "..");
const api = new API({ cwd: root });
// The options and Node's types are those of this package, so the module may be in a checkout without node_modules.
const { options } = api.parseJsonConfigFileContent(
  { extends: "./tsconfig.json", compilerOptions: { rootDir: "/", typeRoots: ["node_modules/@types"] } },
  { configDirectory: root },
);
const program = api.createProgram([index], options);
const { checker } = program.getProject();
const errors = [...program.getSyntacticDiagnostics(), ...program.getSemanticDiagnostics()];
const module = checker.getSymbolOfSourceFile(index);
if (!module || errors.length > 0) throw new Error(`cannot compile ${index}\n${formatDiagnostics(errors, program)}`);

const exported = checker.getExportsOfModule(module);
const names = new Map(exported.map((symbol) => [definition(symbol).id, symbol.name]));
/** The types that are being rendered, to end recursion. @type {Set<number>} */
const enclosing = new Set();

for (const symbol of exported) {
  console.log(symbol.name);
  const defined = definition(symbol);
  const isValue = checker.getSymbolFlags(symbol, true) & SymbolFlags.Value;
  if (defined.flags & SymbolFlags.Type) describeType(defined);
  if (isValue) describeValue(defined);
}
api.close();

/** @param {string} text */
function fact(text) {
  // This default argument of `Buffer` and `Uint8Array` depends on the version of their declarations.
  console.log(`  ${text.replaceAll("<ArrayBufferLike>", "")}`);
}

/** @param {Declared} symbol */
function definition(symbol) {
  return symbol.flags & SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol;
}

/** @param {Declared} symbol */
function isForeign(symbol) {
  return symbol.declarations.some(({ path }) => path.includes("/node_modules/"));
}

/** @param {Declared} symbol */
function isOptional(symbol) {
  return Boolean(symbol.flags & SymbolFlags.Optional);
}

/** @param {Declared} symbol */
function describeType(symbol) {
  const type = checker.getDeclaredTypeOfSymbol(symbol);
  if (!type.isClassOrInterface()) {
    const parameters = type.getAliasSymbol() === symbol ? type.getAliasTypeArguments() : [];
    fact(`is: type${generics(parameters.filter((parameter) => parameter.isTypeParameter()))} = ${structure(type, "")}`);
    return;
  }
  const isClass = symbol.flags & SymbolFlags.Class;
  fact(`is: ${isClass ? "class" : "interface"}${generics(type.getLocalTypeParameters())}`);
  for (const base of type.getBaseTypes() ?? []) {
    // The members of other bases are listed as the type's own.
    const name = base.isMappedType() ? undefined : nameOf(base, "extends");
    if (name) fact(`extends ${name}`);
  }
  if (isClass) {
    describeMembers(type, ".");
    return;
  }
  // Applications create values of interfaces, so a new required member breaks them, as does a changed parameter of a method.
  const members = membersOf(type);
  for (const member of members) fact(property(member, `.${member.name}`));
  for (const text of unnamedMembers(type, "")) fact(`has ${text}`);
  const required = members.filter((member) => !isOptional(member)).map(({ name }) => name);
  fact(`required members: {${required.sort().join(", ")}}`);
}

/** @param {Declared} symbol */
function describeValue(symbol) {
  const type = checker.getTypeOfSymbol(symbol);
  if (symbol.flags & SymbolFlags.Class) {
    const isAbstract = hasModifier(symbol.valueDeclaration?.resolve(), ModifierFlags.Abstract);
    if (!isAbstract) describeCalls("new", type.getConstructSignatures());
    describeMembers(type, "static .");
  } else if (symbol.flags & SymbolFlags.Function) describeCalls("call", type.getCallSignatures());
  else fact(`value: ${render(type, "value")}`);
}

/** The members of a class. @param {Type} type @param {string} prefix */
function describeMembers(type, prefix) {
  for (const member of membersOf(type)) {
    const path = prefix + member.name;
    if (member.flags & SymbolFlags.Method) describeCalls(path, checker.getTypeOfSymbol(member).getCallSignatures());
    else fact(property(member, path));
    if (member.flags & SymbolFlags.Method || checker.isReadonlySymbol(member)) continue;
    fact(`${path} is writable`);
  }
}

/** A function that applications call. @param {string} name @param {readonly Signature[]} overloads */
function describeCalls(name, overloads) {
  for (const [number, signature] of overloads.entries()) {
    if (isPrivate(signature.declaration?.resolve())) continue;
    const path = number === 0 ? name : `${name}#${number + 1}`;
    const parameters = parametersOf(signature);
    for (const [position, { type, mark }] of parameters.entries()) {
      const parameter = `${path}(${mark === "..." ? mark : ""}${position + 1})`;
      for (const accepted of alternatives(type, parameter)) {
        if (accepted !== "undefined" || mark !== "?") fact(`${parameter} accepts ${accepted}`);
      }
    }
    const required = parameters.filter(({ mark }) => !mark).length;
    const result = render(signature.getReturnType(), `${path}()`);
    fact(`${path}: ${generics(signature.getTypeParameters())}(${required} required) => ${result}`);
  }
}

/** @param {object | undefined} declaration @param {number} modifiers */
function hasModifier(declaration, modifiers) {
  return declaration && "modifierFlags" in declaration && Number(declaration.modifierFlags) & modifiers;
}

/** Whether applications cannot use it. @param {object | undefined} declaration */
function isPrivate(declaration) {
  return hasModifier(declaration, ModifierFlags.Private | ModifierFlags.Protected);
}

/** The public members that the package declares, with inherited ones. @param {Type} type */
function membersOf(type) {
  return type.getProperties().filter((member) => {
    const isHidden = /^(__)?#/.test(member.name) || member.flags & SymbolFlags.Prototype;
    return !isHidden && !isForeign(member) && !isPrivate(member.valueDeclaration?.resolve());
  });
}

/** Index, call and construct signatures. @param {Type} type @param {string} path */
function unnamedMembers(type, path) {
  return [
    ...type.getIndexInfos().map((info) => `[${render(info.keyType, path)}]: ${render(info.valueType, path)}`),
    ...type.getCallSignatures().map((signature) => arrow(signature, path)),
    ...type.getConstructSignatures().map((signature) => `new ${arrow(signature, path)}`),
  ];
}

/** @param {Declared} member @param {string} path */
function property(member, path, label = path) {
  const types = alternatives(checker.getTypeOfSymbol(member), path);
  if (!isOptional(member)) return `${label}: ${types.join(" | ")}`;
  return `${label}: optional ${types.filter((text) => text !== "undefined").join(" | ")}`;
}

/** @param {Signature} signature */
function parametersOf(signature) {
  return signature.getParameters().map((parameter, position, { length }) => {
    const declaration = /** @type {import("typescript/ast").ParameterDeclaration} */ (
      parameter.valueDeclaration?.resolve()
    );
    const isRest = signature.hasRestParameter && position === length - 1;
    const mark = isRest ? "..." : checker.isOptionalParameter(declaration) ? "?" : "";
    return { type: checker.getTypeOfSymbol(parameter), mark };
  });
}

/** @param {Signature} signature @param {string} path @returns {string} */
function arrow(signature, path) {
  const parameters = parametersOf(signature).map(({ type, mark }) => render(type, path) + mark);
  const result = render(signature.getReturnType(), path);
  return `${generics(signature.getTypeParameters())}(${parameters.join(", ")}) => ${result}`;
}

/** @param {readonly TypeParameter[]} parameters @returns {string} */
function generics(parameters) {
  const texts = parameters.map((parameter) => {
    const name = checker.typeToString(parameter);
    const [bound, fallback] = [parameter.getConstraint(), parameter.getDefault()];
    return name + (bound ? ` extends ${render(bound, name)}` : "") + (fallback ? ` = ${render(fallback, name)}` : "");
  });
  return texts.length > 0 ? `<${texts.join(", ")}>` : "";
}

/** A type as text. Its optional members become facts below `path`. @param {Type} type @param {string} path */
function render(type, path) {
  return nameOf(type, path) ?? structure(type, path);
}

/** The name of an exported or foreign type. @param {Type} type @param {string} path @returns {string | undefined} */
function nameOf(type, path) {
  const alias = type.getAliasSymbol();
  for (const symbol of [alias, type.getSymbol()]) {
    if (!symbol || !(symbol.flags & (SymbolFlags.TypeAlias | SymbolFlags.Class | SymbolFlags.Interface))) continue;
    const name = names.get(symbol.id) ?? (isForeign(symbol) ? symbol.name : undefined);
    if (!name) continue;
    const own = type.isTypeReference() ? checker.getTypeArguments(type) : [];
    const texts = (symbol === alias ? type.getAliasTypeArguments() : own).map((argument) => render(argument, path));
    return texts.length > 0 ? `${name}<${texts.join(", ")}>` : name;
  }
  return undefined;
}

/** The members of a union, or else the type itself. @param {Type} type @param {string} path @returns {string[]} */
function alternatives(type, path) {
  const name = nameOf(type, path);
  return name ? [name] : type.isUnionType() ? unionMembers(type, path) : [structure(type, path)];
}

/** @param {import("typescript/sync").UnionType} type @param {string} path */
function unionMembers(type, path) {
  // The origin still has the aliases that the union was written with.
  const origin = type.getOrigin();
  const texts = (origin?.isUnionType() ? origin : type).getTypes().flatMap((member) => alternatives(member, path));
  const isBoolean = texts.includes("true") && texts.includes("false");
  return [...new Set(texts.map((text) => (isBoolean && /^(true|false)$/.test(text) ? "boolean" : text)))].sort();
}

/** @param {Type} type @param {string} path @returns {string} */
function structure(type, path) {
  if (enclosing.has(type.id)) return "(recursive)";
  enclosing.add(type.id);
  const text = expand(type, path);
  enclosing.delete(type.id);
  return text;
}

/** @param {Type} type @param {string} path @returns {string} */
function expand(type, path) {
  const all = (/** @type {readonly Type[]} */ types) => types.map((part) => render(part, path));
  if (type.isUnionType()) return unionMembers(type, path).join(" | ");
  if (type.isIntersectionType()) return all(type.getTypes()).sort().join(" & ");
  if (type.isTupleType() && type.getTarget().fixedLength === checker.getTypeArguments(type).length)
    return `[${all(checker.getTypeArguments(type)).join(", ")}]`;
  if (!type.isObjectType() || type.isMappedType() || type.isTupleType())
    return checker.typeToString(type, undefined, TypeFormatFlags.NoTruncation | TypeFormatFlags.InTypeAlias);
  const members = membersOf(type);
  const required = members.filter((member) => !isOptional(member));
  const texts = required.map((member) => property(member, `${path}.${member.name}`, member.name));
  const text = `{${[...texts.sort(), ...unnamedMembers(type, path)].join(", ")}}`;
  // Literal members tell the variants of a union apart.
  const variant = texts.flatMap((member) => member.match(/"[^"]*"/g) ?? []).join();
  for (const member of members.filter(isOptional))
    fact(property(member, `${path}${variant && `[${variant}]`}.${member.name}`));
  return text;
}
