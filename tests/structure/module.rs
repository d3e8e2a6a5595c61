//! Parses a Rust file and lists the paths that it mentions.
//!
//! Paths count wherever they appear: in `use` trees, inline, and in the arguments of macros and
//! attributes. Items under `#[cfg(test)]` are skipped.

use syn::ext::IdentExt as _;
use syn::parse::{ParseStream, Parser as _};
use syn::visit::{self, Visit};
use syn::{Attribute, Ident, ImplItem, Item, ItemUse, Meta, Token, UseTree, token};

/// The names from a crate's root down to a module or an item, such as `["types", "entry"]`.
pub type Names = Vec<String>;

/// A parsed source file.
#[derive(Default)]
pub struct SourceFile {
    /// The file's path within its crate.
    pub name: String,
    pub module: Names,
    pub mentions: Vec<Mention>,
    /// The macros that the file defines.
    pub macros: Vec<String>,
    /// The modules that the file declares under `#[cfg(test)]`.
    pub test_modules: Vec<Names>,
}

/// One occurrence of a path.
pub struct Mention {
    /// The enclosing module, which may be an inline one.
    pub module: Names,
    /// The segments as written, with `*` for a glob.
    pub segments: Names,
    pub kind: Kind,
}

/// The way in which a path is used.
#[derive(Eq, PartialEq)]
pub enum Kind {
    /// A `use` or `extern crate` that binds this name.
    Import(String),
    MacroCall,
    Inline,
}

impl SourceFile {
    pub fn parse(name: &str, source: &str) -> Self {
        let syntax = syn::parse_file(source).unwrap_or_else(|error| panic!("cannot parse {name}: {error}"));
        let parts = name.trim_end_matches(".rs").split('/');
        let module: Names = parts.filter(|part| !["mod", "lib"].contains(part)).map(str::to_owned).collect();
        let file = Self { name: name.to_owned(), module: module.clone(), ..Self::default() };
        let mut collector = Collector { file, module };
        collector.visit_file(&syntax);
        collector.file
    }
}

impl Mention {
    /// Resolves a path that starts with `crate`, `self` or `super`. Returns `None` for any other.
    pub fn target(&self) -> Option<Names> {
        ["crate", "self", "super"].contains(&self.segments[0].as_str()).then(|| self.resolve())
    }

    /// Resolves the path relative to its module. A path into another crate yields no existing
    /// module.
    pub fn resolve(&self) -> Names {
        let mut names = self.module.clone();
        for segment in &self.segments {
            match segment.as_str() {
                "crate" => names.clear(),
                "self" => {}
                "super" => drop(names.pop()),
                _ => names.push(segment.clone()),
            }
        }
        names
    }

    pub fn text(&self) -> String {
        self.segments.join("::")
    }
}

struct Collector {
    file: SourceFile,
    /// The module being visited.
    module: Names,
}

impl<'ast> Visit<'ast> for Collector {
    fn visit_item(&mut self, item: &'ast Item) {
        if !is_test_only(attributes(item)) {
            visit::visit_item(self, item);
        } else if let Item::Mod(declared) = item {
            self.file.test_modules.push([self.module.clone(), vec![declared.ident.to_string()]].concat());
        }
    }

    fn visit_impl_item(&mut self, item: &'ast ImplItem) {
        if !matches!(item, ImplItem::Fn(method) if is_test_only(&method.attrs)) {
            visit::visit_impl_item(self, item);
        }
    }

    fn visit_item_mod(&mut self, item: &'ast syn::ItemMod) {
        self.visit_visibility(&item.vis);
        self.module.push(item.ident.to_string());
        item.content.iter().flat_map(|(_, items)| items).for_each(|item| self.visit_item(item));
        self.module.pop();
    }

    fn visit_item_use(&mut self, item: &'ast ItemUse) {
        self.visit_visibility(&item.vis);
        self.add_use_tree(Names::new(), &item.tree);
    }

    fn visit_item_extern_crate(&mut self, item: &'ast syn::ItemExternCrate) {
        let name = if item.ident == "self" { "crate".to_owned() } else { item.ident.to_string() };
        let bound = item.rename.as_ref().map_or(&item.ident, |(_, rename)| rename);
        self.add(vec![name], Kind::Import(bound.to_string()));
    }

    fn visit_item_macro(&mut self, item: &'ast syn::ItemMacro) {
        self.file.macros.extend(item.ident.iter().map(ToString::to_string));
        visit::visit_item_macro(self, item);
    }

    fn visit_path(&mut self, path: &'ast syn::Path) {
        self.add(segments(path), Kind::Inline);
        visit::visit_path(self, path);
    }

    fn visit_macro(&mut self, call: &'ast syn::Macro) {
        self.add(segments(&call.path), Kind::MacroCall);
        (|input: ParseStream| self.scan(input))
            .parse2(call.tokens.clone())
            .expect("any tokens can be scanned");
    }

    fn visit_meta_list(&mut self, list: &'ast syn::MetaList) {
        self.visit_path(&list.path);
        list.parse_args_with(|input: ParseStream| self.scan(input)).expect("any tokens can be scanned");
    }
}

impl Collector {
    fn add(&mut self, segments: Names, kind: Kind) {
        // A lone name is a local one, or the scope of `pub(crate)`.
        if segments.len() > 1 || matches!(kind, Kind::Import(_)) {
            self.file.mentions.push(Mention { module: self.module.clone(), segments, kind });
        }
    }

    fn add_use_tree(&mut self, mut prefix: Names, tree: &UseTree) {
        let (last, rename) = match tree {
            UseTree::Path(path) => {
                prefix.push(path.ident.to_string());
                return self.add_use_tree(prefix, &path.tree);
            }
            UseTree::Group(group) => {
                return group.items.iter().for_each(|tree| self.add_use_tree(prefix.clone(), tree));
            }
            UseTree::Name(name) => (name.ident.to_string(), None),
            UseTree::Rename(rename) => (rename.ident.to_string(), Some(rename.rename.to_string())),
            UseTree::Glob(_) => ("*".to_owned(), None),
        };
        if last != "self" || prefix.is_empty() {
            prefix.push(last);
        }
        let bound = rename.unwrap_or_else(|| prefix[prefix.len() - 1].clone());
        self.add(prefix, Kind::Import(bound));
    }

    /// Finds the paths in the arguments of a macro or an attribute, which need not be valid Rust.
    fn scan(&mut self, input: ParseStream) -> syn::Result<()> {
        while !input.is_empty() {
            let inner;
            if input.peek(token::Paren) {
                syn::parenthesized!(inner in input);
                self.scan(&inner)?;
            } else if input.peek(token::Bracket) {
                syn::bracketed!(inner in input);
                self.scan(&inner)?;
            } else if input.peek(token::Brace) {
                syn::braced!(inner in input);
                self.scan(&inner)?;
            } else if input.peek(Token![use]) && input.fork().parse::<ItemUse>().is_ok() {
                self.visit_item_use(&input.parse()?);
            } else if input.peek(Token![$]) && input.peek2(Ident::peek_any) {
                // A `$crate::` path is a dependency of the macro's caller, not of its definition.
                input.parse::<Token![$]>()?;
                scan_path(input)?;
            } else if input.peek(Ident::peek_any) {
                let segments = scan_path(input)?;
                let is_call = input.peek(Token![!]) && !input.peek(Token![!=]);
                self.add(segments, if is_call { Kind::MacroCall } else { Kind::Inline });
            } else {
                input.step(|cursor| cursor.token_tree().ok_or_else(|| cursor.error("no token is left")))?;
            }
        }
        Ok(())
    }
}

/// Consumes `a::b::c`, up to any generic arguments.
fn scan_path(input: ParseStream) -> syn::Result<Names> {
    let mut segments = vec![Ident::parse_any(input)?.to_string()];
    while input.peek(Token![::]) && input.peek3(Ident::peek_any) {
        input.parse::<Token![::]>()?;
        segments.push(Ident::parse_any(input)?.to_string());
    }
    Ok(segments)
}

fn segments(path: &syn::Path) -> Names {
    path.segments.iter().map(|segment| segment.ident.to_string()).collect()
}

fn is_test_only(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| {
        matches!(&attribute.meta, Meta::List(list) if list.path.is_ident("cfg") && list.tokens.to_string() == "test")
    })
}

fn attributes(item: &Item) -> &[Attribute] {
    match item {
        Item::Const(item) => &item.attrs,
        Item::Enum(item) => &item.attrs,
        Item::ExternCrate(item) => &item.attrs,
        Item::Fn(item) => &item.attrs,
        Item::Impl(item) => &item.attrs,
        Item::Macro(item) => &item.attrs,
        Item::Mod(item) => &item.attrs,
        Item::Static(item) => &item.attrs,
        Item::Struct(item) => &item.attrs,
        Item::Trait(item) => &item.attrs,
        Item::Type(item) => &item.attrs,
        Item::Use(item) => &item.attrs,
        _ => &[],
    }
}
