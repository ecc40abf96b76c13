//! Derives the reader and the schema of a part of a spec from its type. This crate is only for
//! `netsplit-spec`, whose module `form` defines the traits and describes the attributes.

mod attributes;

use proc_macro2::TokenStream;
use quote::quote;
use syn::{Data, DataEnum, DeriveInput, Error, Fields, Result, parse_macro_input};

use self::attributes::{Attributes, Field};

/// Implements `Section` and `HasForm` for a struct, and `Kinds` for an enum.
#[proc_macro_derive(Written, attributes(field))]
pub fn written(input: proc_macro::TokenStream) -> proc_macro::TokenStream {
    let input = parse_macro_input!(input as DeriveInput);
    let derived = match &input.data {
        Data::Struct(data) => section(&input, &data.fields),
        Data::Enum(data) => kinds(&input, data),
        Data::Union(_) => Err(Error::new_spanned(&input, "a union has no form in YAML")),
    };
    derived.unwrap_or_else(Error::into_compile_error).into()
}

/// Generates the implementations for a struct. If it is generic, they are for its default type parameters.
fn section(input: &DeriveInput, fields: &Fields) -> Result<TokenStream> {
    let name = &input.ident;
    let own = Attributes::of(&input.attrs)?;
    let Parts { names, describe, read } = parts(fields, &quote!(Self))?;
    let schema = own.schema.map(|schema| quote!(described.add(#schema);));
    let check = own.check.map(|check| quote!(#check(report, given);));
    Ok(quote! {
        impl crate::form::Section for #name {
            fn names(names: &mut Vec<&'static str>) { #names }
            fn describe(described: &mut crate::form::Object) { #describe #schema }
            fn read(report: &mut crate::report::Report, given: &crate::read::Fields<'_>) -> Option<Self> {
                #check
                #read
            }
        }

        impl crate::form::HasForm for #name {
            fn form() -> crate::form::Form<Self> { crate::form::section() }
        }
    })
}

fn kinds(input: &DeriveInput, data: &DataEnum) -> Result<TokenStream> {
    let name = &input.ident;
    let mut all = Vec::new();
    for variant in &data.variants {
        let own = Attributes::of(&variant.attrs)?;
        let ident = &variant.ident;
        let word = attributes::camel_case(&ident.to_string());
        let about = &own.about;
        let example = own.need.as_ref().map_or_else(|| quote!(None), |example| quote!(Some(#example)));
        let Parts { names, describe, read } = match &variant.fields {
            Fields::Unnamed(inner) if inner.unnamed.len() == 1 => {
                let inner = &inner.unnamed[0].ty;
                let section = quote!(<#inner as crate::form::Section>);
                Parts {
                    names: quote!(#section::names(names);),
                    describe: quote!(#section::describe(described);),
                    read: quote!(#section::read(report, given).map(Self::#ident)),
                }
            }
            fields => parts(fields, &quote!(Self::#ident))?,
        };
        all.push(quote! {
            crate::form::Kind {
                word: #word,
                about: #about,
                example: #example,
                names: |names| { #names },
                describe: |described| { #describe },
                read: |report, given| { #read },
            }
        });
    }
    Ok(quote! {
        #[allow(unused_variables, reason = "a kind may have no field")]
        impl crate::form::Kinds for #name {
            const KINDS: &'static [crate::form::Kind<Self>] = &[#(#all),*];
        }
    })
}

/// The bodies of the functions of a `Section`.
#[derive(Default)]
struct Parts {
    names: TokenStream,
    describe: TokenStream,
    read: TokenStream,
}

/// Generates the function bodies for these fields. The reader reads every field before it fails because of a
/// missing one, so that all problems are reported.
fn parts(fields: &Fields, constructor: &TokenStream) -> Result<Parts> {
    let mut parts = Parts::default();
    let mut values = Vec::new();
    for field in fields {
        let field = Field::of(field)?;
        let ident = &field.ident;
        let Reading { value, can_fail } = reading(&field, &mut parts);
        parts.read.extend(quote!(let #ident = #value;));
        values.push(if can_fail { quote!(#ident: #ident?) } else { quote!(#ident) });
    }
    parts.read.extend(quote!(Some(#constructor { #(#values),* })));
    Ok(parts)
}

struct Reading {
    value: TokenStream,
    /// Whether `value` is an `Option` that must be `Some` for the section to be constructed.
    can_fail: bool,
}

/// Generates the expression that reads a field, and adds the field's name and schema to `parts`.
fn reading(field: &Field, parts: &mut Parts) -> Reading {
    let Field { ident, name, ty, optional, attributes } = field;
    let Attributes { about, need, or, .. } = attributes;
    if attributes.is_skipped {
        return Reading { value: quote!(Default::default()), can_fail: false };
    }
    let read = if let Some(flattened) = &attributes.flatten {
        let flattened = flattened.as_ref().unwrap_or(ty);
        let section = quote!(<#flattened as crate::form::Section>);
        parts.names.extend(quote!(#section::names(names);));
        parts.describe.extend(quote!(#section::describe(described);));
        if let Some(with) = &attributes.with {
            quote!(given.flattened::<#flattened, _>(report, stringify!(#ident), #with))
        } else {
            quote!(#section::read(report, given))
        }
    } else {
        let inner = optional.as_ref().unwrap_or(ty);
        let own = quote!(<#inner as crate::form::HasForm>::form());
        let form = attributes.form.as_ref().map_or(own, |form| quote!(#form));
        let is_needed = need.is_some();
        parts.names.extend(quote!(names.push(#name);));
        parts.describe.extend(quote!(described.field::<#inner>(#name, #about, #is_needed, &#form);));
        if let Some(example) = need {
            quote!(given.needed::<#inner>(report, #name, #example, || #form))
        } else {
            quote!(given.optional::<#inner>(report, #name, || #form))
        }
    };
    match or {
        Some(or) => Reading { value: quote!(#read.unwrap_or_else(|| #or)), can_fail: false },
        None => Reading { value: read, can_fail: optional.is_none() },
    }
}
