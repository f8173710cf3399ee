package benchmarks

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestBodyLinesAreReadAsEditorsSaveThem(t *testing.T) {
	const both = `["a" "b c"]`
	for text, want := range map[string]string{
		"a\nb c":                             both,
		"\ufeffa\r\n \r\n\ufeffb c\r\n":      both,
		"a\r\n\x1a":                          "is not text in UTF-8",
		"a\x00\n\x00b\x00":                   "is not text in UTF-8",
		"a\rb c\r":                           both,
		"\xff\xfea\x00\n\x00b\x00 \x00c\x00": both,
		"":                                   "is empty",
		"[\n{}\n]":                           "spans several lines",
		"\n\n":                               "only blank lines",
		"\x1f\x8b\x08\x00abc":                "is not text",
		strings.Repeat("a", 1001):            "too large",
		strings.Repeat("a\n", 100):           "too large",
	} {
		b := bodyFlags{lines: filepath.Join(t.TempDir(), "bodies")}
		if err := os.WriteFile(b.lines, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		bodies, err := b.read(1000)
		if got := fmt.Sprintf("%q %v", bodies, err); !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}
