//! The words, literals and punctuation of a script, without its comments.

use std::ops::Range;

/// A script as tokens. An index outside of them stands for an empty token.
pub(crate) struct Tokens<'a> {
    text: &'a str,
    all: Vec<Token>,
}

/// Scripts have at most [`SOURCE_MAX`](crate::limits::SOURCE_MAX) bytes, so offsets are small.
struct Token {
    start: u32,
    end: u32,
    /// The index of the matching bracket, or its own.
    partner: u32,
}

fn small(offset: usize) -> u32 {
    u32::try_from(offset).unwrap_or(u32::MAX)
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_' || c == '$'
}

/// Words after which an operand follows.
const OPERATORS: [&str; 8] = [
    "return", "typeof", "case", "in", "else", "throw", "new", "void",
];

impl<'a> Tokens<'a> {
    /// Each character of an operator is a token.
    pub(crate) fn of(text: &'a str) -> Self {
        let mut this = Self {
            text,
            all: Vec::new(),
        };
        let (mut at, mut open) = (0, Vec::new());
        while let Some(first) = text[at..].chars().next() {
            let (rest, index) = (&text[at..], this.all.len());
            let (len, is_token) = match first {
                '/' if rest.starts_with("//") => (rest.find('\n').unwrap_or(rest.len()), false),
                '/' if rest.starts_with("/*") => {
                    (rest[2..].find("*/").map_or(rest.len(), |it| it + 4), false)
                }
                '/' if this.expects_operand(index) => (quoted(rest, first), true),
                '"' | '\'' => (quoted(rest, first), true),
                _ if is_word(first) => (rest.find(|c| !is_word(c)).unwrap_or(rest.len()), true),
                _ => (first.len_utf8(), !first.is_whitespace()),
            };
            if is_token {
                let mut partner = index;
                if matches!(first, '(' | '[' | '{') {
                    open.push(index);
                } else if matches!(first, ')' | ']' | '}')
                    && let Some(opening) = open.pop()
                {
                    partner = opening;
                    this.all[opening].partner = small(index);
                }
                this.all.push(Token {
                    start: small(at),
                    end: small(at + len),
                    partner: small(partner),
                });
            }
            at += len;
        }
        this
    }

    pub(crate) const fn indices(&self) -> Range<usize> {
        0..self.all.len()
    }

    /// Where a token is in the text.
    pub(crate) fn span(&self, index: usize) -> Range<usize> {
        let (token, end) = (self.all.get(index), self.text.len());
        token.map_or(end..end, |it| it.start as usize..it.end as usize)
    }

    pub(crate) fn get(&self, index: usize) -> &'a str {
        &self.text[self.span(index)]
    }

    /// The token that is `count` places before this one.
    pub(crate) fn before(&self, index: usize, count: usize) -> &'a str {
        self.get(index.wrapping_sub(count))
    }

    /// The text from a token on.
    pub(crate) fn rest(&self, index: usize) -> &'a str {
        &self.text[self.span(index).start..]
    }

    /// The matching bracket, or the token itself.
    pub(crate) fn partner(&self, index: usize) -> usize {
        self.all.get(index).map_or(index, |it| it.partner as usize)
    }

    /// The tokens from `first` on up to the enclosing bracket, without those inside of other brackets.
    pub(crate) fn siblings(&self, first: usize) -> impl Iterator<Item = usize> {
        let next = |index: &usize| Some(self.partner(*index) + 1);
        std::iter::successors(Some(first), next)
            .take_while(|index| *index < self.all.len() && self.partner(*index) >= *index)
    }

    pub(crate) fn is_name(&self, index: usize) -> bool {
        self.get(index)
            .starts_with(|c: char| is_word(c) && !c.is_numeric())
    }

    /// Whether an operand must begin at this index. Otherwise a slash divides, and `<` compares.
    pub(crate) fn expects_operand(&self, index: usize) -> bool {
        let before = self.before(index, 1);
        let is_increment = matches!(before, "+" | "-") && self.before(index, 2) == before;
        let is_value = before.len() > 1 || before.starts_with(is_word);
        OPERATORS.contains(&before)
            || !is_value && !is_increment && !matches!(before, ")" | "]" | "}")
    }
}

/// The length of a string or a regular expression. Neither goes over the end of a line.
fn quoted(text: &str, quote: char) -> usize {
    let (mut is_escaped, mut in_class) = (false, false);
    for (at, c) in text.char_indices().skip(1) {
        match c {
            _ if is_escaped => is_escaped = false,
            '\\' => is_escaped = true,
            '\n' => return at,
            '[' if quote == '/' => in_class = true,
            ']' => in_class = false,
            _ if c == quote && !in_class => return at + c.len_utf8(),
            _ => {}
        }
    }
    text.len()
}
