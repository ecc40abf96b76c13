//! Parses the `#[field(...)]` attributes and the doc comments of a type.

use syn::{
    Attribute, Error, Expr, ExprLit, GenericArgument, Ident, Lit, LitStr, Meta, PathArguments, Result, Token,
    Type,
};

#[derive(Default)]
pub struct Attributes {
    /// The doc comment, as one line.
    pub about: String,
    pub name: Option<LitStr>,
    pub form: Option<Expr>,
    pub need: Option<LitStr>,
    pub or: Option<Expr>,
    /// The `flatten` attribute, with the type of the section to read if that is not the field's own type.
    #[expect(clippy::option_option, reason = "an attribute with an optional value")]
    pub flatten: Option<Option<Type>>,
    pub with: Option<Expr>,
    pub is_skipped: bool,
    pub check: Option<Expr>,
    pub schema: Option<Expr>,
}

impl Attributes {
    pub fn of(all: &[Attribute]) -> Result<Self> {
        let lines: Vec<String> = all.iter().filter_map(doc_line).collect();
        let mut found = Self { about: lines.join(" "), ..Self::default() };
        for attribute in all.iter().filter(|attribute| attribute.path().is_ident("field")) {
            attribute.parse_nested_meta(|meta| {
                match meta.path.require_ident()?.to_string().as_str() {
                    "name" => found.name = Some(meta.value()?.parse()?),
                    "form" => found.form = Some(meta.value()?.parse()?),
                    "need" => found.need = Some(meta.value()?.parse()?),
                    "or" => found.or = Some(meta.value()?.parse()?),
                    "flatten" if meta.input.peek(Token![=]) => {
                        found.flatten = Some(Some(meta.value()?.parse()?));
                    }
                    "flatten" => found.flatten = Some(None),
                    "with" => found.with = Some(meta.value()?.parse()?),
                    "skip" => found.is_skipped = true,
                    "check" => found.check = Some(meta.value()?.parse()?),
                    "schema" => found.schema = Some(meta.value()?.parse()?),
                    _ => return Err(meta.error("the module `form` lists the attributes")),
                }
                Ok(())
            })?;
        }
        Ok(found)
    }
}

fn doc_line(attribute: &Attribute) -> Option<String> {
    let Meta::NameValue(pair) = &attribute.meta else { return None };
    let Expr::Lit(ExprLit { lit: Lit::Str(line), .. }) = &pair.value else { return None };
    pair.path.is_ident("doc").then(|| line.value().trim().to_owned())
}

pub struct Field {
    pub ident: Ident,
    /// The field's name in YAML.
    pub name: String,
    pub ty: Type,
    /// The type `T` if the field is an `Option<T>`.
    pub optional: Option<Type>,
    pub attributes: Attributes,
}

impl Field {
    pub fn of(field: &syn::Field) -> Result<Self> {
        let ident = field.ident.clone().ok_or_else(|| Error::new_spanned(field, "a field needs a name"))?;
        let attributes = Attributes::of(&field.attrs)?;
        let name = attributes.name.as_ref().map_or_else(|| camel_case(&ident.to_string()), LitStr::value);
        // In a file, a parameter `N` is a selector.
        let ty = if quote::ToTokens::to_token_stream(&field.ty).to_string() == "Vec < N >" {
            syn::parse_quote!(Vec<String>)
        } else {
            field.ty.clone()
        };
        Ok(Self { ident, name, optional: within_option(&ty), ty, attributes })
    }
}

fn within_option(ty: &Type) -> Option<Type> {
    let Type::Path(path) = ty else { return None };
    let last = path.path.segments.last().filter(|last| last.ident == "Option")?;
    let PathArguments::AngleBracketed(arguments) = &last.arguments else { return None };
    let GenericArgument::Type(inner) = arguments.args.first()? else { return None };
    Some(inner.clone())
}

/// Converts a name such as `block_time` or `BlockTime` to `blockTime`.
pub fn camel_case(name: &str) -> String {
    let mut joined = String::new();
    for word in name.split('_') {
        let (first, rest) = word.split_at(word.len().min(1));
        let first = if joined.is_empty() { first.to_lowercase() } else { first.to_uppercase() };
        joined.extend([&first, rest]);
    }
    joined
}
