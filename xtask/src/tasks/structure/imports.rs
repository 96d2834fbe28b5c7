//! Reads what each file of a crate imports, and finds the file that defines an imported name.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use syn::punctuated::Punctuated;
use syn::visit::{self, Visit};
use syn::{Attribute, Expr, ItemMod, ItemUse, Macro, Token, UseTree, Visibility};
use xshell::Shell;

/// The names in a path. A module's path starts at the root of its crate.
pub(super) type ModulePath = Vec<String>;

/// The files of a crate, without its tests.
#[derive(Default)]
pub(super) struct Crate {
    pub(super) modules: BTreeMap<ModulePath, Module>,
}

#[derive(Default)]
pub(super) struct Module {
    pub(super) file: PathBuf,
    /// The paths that the code needs. A name that is only re-exported is not among them.
    pub(super) imports: BTreeSet<ModulePath>,
    /// The path behind each name that `use` or `pub use` brings into scope.
    pub(super) aliases: BTreeMap<String, ModulePath>,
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
            let below = directory.join(&child);
            let mut child_file = below.with_extension("rs");
            if !sh.path_exists(&child_file) {
                child_file = below.join("mod.rs");
            }
            self.add(sh, [path.clone(), vec![child]].concat(), child_file, &below)?;
        }

        visitor.module.file = file;
        self.modules.insert(path, visitor.module);
        Ok(())
    }

    /// The module that defines what `path` means in the module `from`; `None` for another crate.
    pub(super) fn definition(&self, from: &[String], path: &[String]) -> Option<ModulePath> {
        let mut module = from.to_vec();
        for (index, name) in path.iter().enumerate() {
            let child = [module.as_slice(), std::slice::from_ref(name)].concat();
            let is_last = index + 1 == path.len();
            let alias = self.modules.get(&module)?.aliases.get(name);
            // `use anyhow::anyhow` names a crate, not itself.
            let alias =
                alias.filter(|alias| alias[0] != *name || self.modules.contains_key(&child));
            match name.as_str() {
                "crate" => module.clear(),
                "super" => _ = module.pop(),
                "self" => {}
                _ if self.modules.contains_key(&child) && !is_last => module = child,
                _ => {
                    if let Some(alias) = alias {
                        return self.definition(&module, &[alias, &path[index + 1..]].concat());
                    }
                    // Only the names that are used in an imported module count.
                    let is_item = index > 0 && !self.modules.contains_key(&child);
                    return is_item.then_some(module);
                }
            }
        }
        None
    }
}

#[derive(Default)]
struct Visitor {
    module: Module,
    /// The modules that have their own files.
    children: Vec<String>,
    /// The number of inline modules around the visited code. They count as part of the file.
    depth: usize,
}

impl Visitor {
    fn relative_to_file(&self, mut path: ModulePath) -> ModulePath {
        let supers = path.iter().take_while(|name| *name == "super").count();
        if supers > 0 && self.depth > 0 {
            path.splice(..supers.min(self.depth), ["self".to_owned()]);
        }
        path
    }

    fn add_use(&mut self, mut path: ModulePath, tree: &UseTree, is_re_export: bool) {
        let (name, alias) = match tree {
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
        let alias = alias.or(path.last().cloned());
        // The names of an inline module would hide those of the file.
        if let Some(alias) = alias.filter(|alias| alias != "*" && self.depth == 0) {
            self.module.aliases.insert(alias, path.clone());
        }
        if !is_re_export {
            self.module.imports.insert(path);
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
        self.depth += 1;
        visit::visit_item_mod(self, item);
        self.depth -= 1;
    }

    fn visit_item_use(&mut self, item: &ItemUse) {
        if !item.attrs.iter().any(is_for_tests) {
            let is_re_export = !matches!(item.vis, Visibility::Inherited);
            self.add_use(ModulePath::new(), &item.tree, is_re_export);
        }
    }

    fn visit_path(&mut self, path: &syn::Path) {
        let names = path.segments.iter().map(|step| step.ident.to_string());
        let names = self.relative_to_file(names.collect());
        self.module.imports.insert(names);
        visit::visit_path(self, path);
    }

    /// `syn` does not parse the arguments of macros. Most are expressions.
    fn visit_macro(&mut self, call: &Macro) {
        visit::visit_macro(self, call);
        let arguments = call.parse_body_with(Punctuated::<Expr, Token![,]>::parse_terminated);
        for argument in arguments.iter().flatten() {
            self.visit_expr(argument);
        }
    }
}

fn is_for_tests(attribute: &Attribute) -> bool {
    let condition = attribute.parse_args::<syn::Ident>();
    attribute.path().is_ident("cfg") && condition.is_ok_and(|name| name == "test")
}
