//! Reads what each file of a crate imports, and finds the file that defines an imported name.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use syn::punctuated::Punctuated;
use syn::visit::{self, Visit};
use syn::{Attribute, Expr, ItemMod, ItemUse, Macro, Token, UseTree, Visibility};
use xshell::Shell;

/// The segments of a Rust path. The module `crate::a::b` is `[a, b]`, and the crate root is `[]`.
/// The path of an import keeps its `crate`, `super` or `self`.
pub(super) type ModulePath = Vec<String>;

/// The files of a crate, without its tests.
#[derive(Default)]
pub(super) struct Crate {
    pub(super) modules: BTreeMap<ModulePath, Module>,
}

#[derive(Default)]
pub(super) struct Module {
    pub(super) file: PathBuf,
    /// All paths in the code and its `use` declarations, except for mere re-exports.
    pub(super) imports: BTreeSet<ModulePath>,
    /// Maps each name that `use` or `pub use` brings into scope to the path that it stands for.
    pub(super) aliases: BTreeMap<String, ModulePath>,
    /// The path of each `pub use a::*`, whose names are unknown and so are not in `aliases`.
    pub(super) glob_re_exports: BTreeSet<ModulePath>,
}

impl Module {
    pub(super) fn imports_and_re_exports(&self) -> BTreeSet<&ModulePath> {
        self.imports
            .iter()
            .chain(self.aliases.values())
            .chain(&self.glob_re_exports)
            .collect()
    }
}

impl Crate {
    pub(super) fn read(sh: &Shell, root: &Path) -> Result<Self> {
        let mut source = Self::default();
        let directory = root.parent().unwrap_or(root);
        source.add(sh, ModulePath::new(), root.to_owned(), directory)?;
        Ok(source)
    }

    /// Adds the module in `file`, and its children, which are in `directory`.
    fn add(&mut self, sh: &Shell, path: ModulePath, file: PathBuf, directory: &Path) -> Result<()> {
        let syntax = syn::parse_file(&sh.read_file(&file)?)
            .with_context(|| format!("cannot parse {}", file.display()))?;
        let mut visitor = Visitor::default();
        visitor.visit_file(&syntax);

        for child in visitor.children {
            let child_dir = directory.join(&child);
            let mut child_file = child_dir.with_extension("rs");
            if !sh.path_exists(&child_file) {
                child_file = child_dir.join("mod.rs");
            }
            let child_path = [path.clone(), vec![child]].concat();
            self.add(sh, child_path, child_file, &child_dir)?;
        }

        visitor.module.file = file;
        self.modules.insert(path, visitor.module);
        Ok(())
    }

    /// Resolves `path` as written in the module `from`, and returns the module that defines the
    /// item. Follows imports and re-exports.
    ///
    /// Returns `None` if the path names a whole module, a local name, or an item of another crate.
    pub(super) fn definition(&self, from: &[String], path: &[String]) -> Option<ModulePath> {
        let mut module = from.to_vec();
        for (index, name) in path.iter().enumerate() {
            let aliases = &self.modules.get(&module)?.aliases;
            let rest = &path[index + 1..];
            let child = [module.as_slice(), std::slice::from_ref(name)].concat();
            let is_child_module = self.modules.contains_key(&child);

            match name.as_str() {
                "crate" => module.clear(),
                "super" => {
                    module.pop();
                }
                "self" => {}
                _ if is_child_module && !rest.is_empty() => module = child,
                _ => {
                    if let Some(target) = aliases.get(name) {
                        // Following an alias like `use anyhow::anyhow` would recurse forever.
                        let is_named_like_its_crate = target[0] == *name && !is_child_module;
                        if !is_named_like_its_crate {
                            return self.definition(&module, &[target, rest].concat());
                        }
                    }
                    let is_local_or_external = index == 0;
                    if is_local_or_external || is_child_module {
                        return None;
                    }
                    return Some(module);
                }
            }
        }
        None
    }
}

/// Collects the imports and the child modules of one file.
#[derive(Default)]
struct Visitor {
    module: Module,
    /// The modules that have their own files.
    children: Vec<String>,
    /// The number of inline modules around the visited code. They count as part of the file.
    inline_depth: usize,
}

impl Visitor {
    /// Rewrites a path in an inline module as if it stood at the top level of the file. In one
    /// inline module, for example, `super::A` becomes `self::A`.
    fn relative_to_file(&self, mut path: ModulePath) -> ModulePath {
        let supers = path.iter().take_while(|name| *name == "super").count();
        if supers > 0 && self.inline_depth > 0 {
            path.splice(..supers.min(self.inline_depth), ["self".to_owned()]);
        }
        path
    }

    /// Records each name in `tree`. `path` has the segments of the `use` that precede the tree.
    fn add_use(&mut self, mut path: ModulePath, tree: &UseTree, is_re_export: bool) {
        let (name, renamed_to) = match tree {
            UseTree::Path(step) => {
                path.push(step.ident.to_string());
                return self.add_use(path, &step.tree, is_re_export);
            }
            UseTree::Group(group) => {
                for item in &group.items {
                    self.add_use(path.clone(), item, is_re_export);
                }
                return;
            }
            UseTree::Name(leaf) => (leaf.ident.to_string(), None),
            UseTree::Rename(leaf) => (leaf.ident.to_string(), Some(leaf.rename.to_string())),
            UseTree::Glob(_) => ("*".to_owned(), None),
        };
        if name != "self" {
            path.push(name);
        }

        let path = self.relative_to_file(path);
        let alias = renamed_to.or(path.last().cloned());
        // Skip the aliases of inline modules, which could overwrite the file's own aliases.
        if let Some(alias) = alias
            && alias != "*"
            && self.inline_depth == 0
        {
            self.module.aliases.insert(alias, path.clone());
        }
        if !is_re_export {
            self.module.imports.insert(path);
        } else if matches!(tree, UseTree::Glob(_)) {
            self.module.glob_re_exports.insert(path);
        }
    }
}

impl Visit<'_> for Visitor {
    fn visit_item_mod(&mut self, item: &ItemMod) {
        if item.attrs.iter().any(is_for_tests) {
            return;
        }
        if item.content.is_none() {
            self.children.push(item.ident.to_string());
            return;
        }
        self.inline_depth += 1;
        visit::visit_item_mod(self, item);
        self.inline_depth -= 1;
    }

    fn visit_item_use(&mut self, item: &ItemUse) {
        if !item.attrs.iter().any(is_for_tests) {
            let is_re_export = !matches!(item.vis, Visibility::Inherited);
            self.add_use(ModulePath::new(), &item.tree, is_re_export);
        }
    }

    /// Skips the path in `pub(in crate::a)`, which imports nothing.
    fn visit_visibility(&mut self, _: &Visibility) {}

    fn visit_path(&mut self, path: &syn::Path) {
        let names = path.segments.iter().map(|step| step.ident.to_string());
        let names = self.relative_to_file(names.collect());
        self.module.imports.insert(names);
        visit::visit_path(self, path);
    }

    /// `syn` does not parse the arguments of macros. Most are expressions, so try to parse them as
    /// such, and skip them if that fails.
    fn visit_macro(&mut self, call: &Macro) {
        visit::visit_macro(self, call);
        let parser = Punctuated::<Expr, Token![,]>::parse_terminated;
        let Ok(arguments) = call.parse_body_with(parser) else {
            return;
        };
        for argument in &arguments {
            self.visit_expr(argument);
        }
    }
}

fn is_for_tests(attribute: &Attribute) -> bool {
    let condition = attribute.parse_args::<syn::Ident>();
    attribute.path().is_ident("cfg") && condition.is_ok_and(|name| name == "test")
}
