package millrace_test

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// A test must cite every supported clause of docs/conformance.md. Otherwise nobody would notice a regression.
func TestEverySupportedClauseIsTested(t *testing.T) {
	const page = "docs/conformance.md"
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	cited := map[string]bool{}
	clause := regexp.MustCompile(`\b[A-Z]+-[0-9]{2}\b`)
	for _, f := range goFiles(t) {
		if f.test && f.path != "internal/e2e/compat_differences_test.go" { // which lists differences and tests no clause
			for _, id := range clause.FindAllString(string(f.text), -1) {
				cited[id] = true
			}
		}
	}
	rows := regexp.MustCompile(`(?m)^\| ([A-Z]+-[0-9]{2}) \| ([^|]*) \|$`).FindAllStringSubmatch(string(text), -1)
	if len(rows) == 0 {
		t.Fatalf("%s has no clauses: this test looks for the wrong thing", page)
	}
	for _, row := range rows {
		if !cited[row[1]] && !strings.HasPrefix(row[2], "Not supported") {
			t.Errorf("%s says that %s is supported, but no test cites it", page, row[1])
		}
	}
}
