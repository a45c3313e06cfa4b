//! The old rules for `const`: it is known in its whole function, and an assignment to it does nothing.
//!
//! Only what would be an error under today's rules is rewritten, so scripts that rely on those keep their meaning.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;

use super::Edit;
use crate::tokens::Tokens;

/// A constant, by the indices of its tokens.
struct Constant {
    keyword: usize,
    name: usize,
    block: Range<usize>,
}

pub(super) fn rewrite(tokens: &Tokens<'_>, edits: &mut Vec<Edit>) {
    let has = |is_it: &dyn Fn(usize) -> bool| tokens.indices().any(is_it);
    let is_modern = |it: usize| {
        let is_class = tokens.get(it) == "class" && tokens.is_name(it + 1);
        is_class || tokens.rest(it).starts_with("=>") || tokens.get(it) == "`"
    };
    if !has(&|it| tokens.get(it) == "const") || has(&is_modern) {
        return;
    }
    let (constants, others) = declarations(tokens);
    let mut uses: HashMap<&str, Vec<usize>> = HashMap::new();
    for (name, ..) in constants.keys() {
        uses.insert(name, Vec::new());
    }
    for index in tokens.indices() {
        let before = tokens.before(index, 1);
        let is_key = matches!(before, "{" | ",") && tokens.get(index + 1) == ":";
        let found = uses.get_mut(tokens.get(index));
        if let Some(found) = found.filter(|_| before != "." && !is_key) {
            found.push(index);
        }
    }
    let declared = constants.values().flatten().map(|it| it.name);
    let declared: HashSet<usize> = declared.chain(others).collect();
    for ((name, start, end), own) in &constants {
        let all = &uses[name];
        let within = &all[all.partition_point(|it| it < start)..all.partition_point(|it| it < end)];
        if within.iter().filter(|it| declared.contains(it)).count() > own.len() {
            // The name also means something else here.
            continue;
        }
        let mut used = within.iter().filter(|it| !declared.contains(it));
        let assigned = used.clone().filter(|it| is_assigned(tokens, **it));
        edits.extend(assigned.map(|it| (tokens.span(*it), format!("__constant({name}).value"))));
        let is_known = |at: &usize| own.iter().any(|it| it.block.contains(at));
        let is_repeated = own.windows(2).any(|two| two[0].block == two[1].block);
        let lacks_value = own.iter().any(|it| tokens.get(it.name + 1) != "=");
        if is_repeated || lacks_value || !used.all(is_known) {
            edits.extend(own.iter().map(|it| (tokens.span(it.keyword), "var".into())));
        }
    }
}

/// Constants by their name, and the first and the last token of their function.
type Constants<'a> = BTreeMap<(&'a str, usize, usize), Vec<Constant>>;

/// The constants, and the names of all other declarations.
fn declarations<'a>(tokens: &Tokens<'a>) -> (Constants<'a>, Vec<usize>) {
    let (mut constants, mut others) = (Constants::new(), Vec::new());
    // The open blocks, each with its function.
    let mut open = vec![(tokens.indices(), tokens.indices())];
    for index in tokens.indices() {
        while open.pop_if(|(block, _)| block.end <= index).is_some() {}
        let Some((block, function)) = open.last().cloned() else {
            break;
        };
        match tokens.get(index) {
            "{" => {
                let block = index..tokens.partner(index) + 1;
                let head = tokens.partner(index.wrapping_sub(1));
                let is_body = tokens.before(index, 1) == ")"
                    && [1, 2]
                        .iter()
                        .any(|it| tokens.before(head, *it) == "function");
                let function = if is_body { head..block.end } else { function };
                open.push((block, function));
            }
            "const" if !matches!(tokens.before(index, 1), "(" | ".") => {
                for name in names(tokens, index) {
                    let key = (tokens.get(name), function.start, function.end);
                    constants.entry(key).or_default().push(Constant {
                        keyword: index,
                        name,
                        block: block.clone(),
                    });
                }
            }
            "const" | "var" | "let" => others.extend(names(tokens, index)),
            "function" | "catch" => {
                let list = index + 1 + usize::from(tokens.is_name(index + 1));
                others.push(index + 1);
                if tokens.get(list) == "(" {
                    others.extend(tokens.siblings(list + 1));
                }
            }
            _ => {}
        }
    }
    (constants, others)
}

/// The names that `const a = 1, b = 2` declares.
fn names<'a>(tokens: &'a Tokens<'_>, keyword: usize) -> impl Iterator<Item = usize> + 'a {
    const ENDS: [&str; 8] = [";", "var", "const", "let", "if", "for", "while", "return"];
    let statement = tokens.siblings(keyword + 1);
    statement
        .take_while(|it| !ENDS.contains(&tokens.get(*it)))
        .filter(move |it| *it == keyword + 1 || tokens.before(*it, 1) == ",")
        .filter(|it| tokens.is_name(*it))
}

fn is_assigned(tokens: &Tokens<'_>, name: usize) -> bool {
    const OPERATORS: [&str; 13] = [
        "++", "--", "+=", "-=", "*=", "/=", "%=", "&=", "|=", "^=", "<<=", ">>=", ">>>=",
    ];
    let (after, before) = (tokens.rest(name + 1), tokens.rest(name.wrapping_sub(2)));
    let is_counted = before.starts_with("++") || before.starts_with("--");
    is_counted && !after.starts_with(['.', '[', '('])
        || after.starts_with('=') && !after.starts_with("==")
        || OPERATORS.iter().any(|it| after.starts_with(it))
}
