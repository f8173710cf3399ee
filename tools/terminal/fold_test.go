package terminal

import "testing"

func TestLinesAreFoldedBetweenWords(t *testing.T) {
	for name, row := range map[string]struct{ text, want string }{
		"short":                   {"0123456789\n", "0123456789\n"},
		"words":                   {"one two three four\n", "one two\n  three\n  four\n"},
		"indented":                {"  one two three\n", "  one two\n    three\n"},
		"a long word":             {"0123456789abcdef\n", "0123456789\n  abcdef\n"},
		"a long word behind some": {"a 0123456789ab\n", "a\n  01234567\n  89ab\n"},
		"colours take no room":    {Cyan.on("one") + " " + Cyan.on("two") + " six\n", Cyan.on("one") + " " + Cyan.on("two") + "\n  six\n"},
		"wide characters":         {"漢字漢字漢字\n", "漢字漢字漢\n  字\n"},
		"a flag stays whole":      {"to use --a-b\n", "to use\n  --a-b\n"},
		"an indented long word":   {"  0123456789ab\n", "  01234567\n    89ab\n"},
		"no end of line":          {"one two three", "one two\n  three"},
		"blanks at the end":       {"0123456789   \n", "0123456789   \n"},
	} {
		if got := Fold(row.text, 10); got != row.want {
			t.Errorf("%s: %q, want %q", name, got, row.want)
		}
		if got := Fold(row.text, 0); got != row.text {
			t.Errorf("%s, for a pipe: %q", name, got)
		}
	}
	if got := FoldTable("ab  one two three\n", 12, 4); got != "ab  one two\n    three\n" {
		t.Errorf("a table: %q", got)
	}
}

func (c Colour) on(text string) string { return Terminal{colour: true}.Paint(c, text) }
