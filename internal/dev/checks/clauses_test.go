package checks

import (
	"bytes"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// A test must cite every supported clause of docs/spec/conformance.md. Otherwise nobody would notice a regression.
func TestEverySupportedClauseIsTested(t *testing.T) {
	const page = "docs/spec/conformance.md"
	text := read(t, page)
	cited := map[string]bool{}
	clause := regexp.MustCompile(`\b[A-Z]+-[0-9]{2}\b`)
	for _, f := range goFiles(t) {
		if f.test && f.path != "internal/e2e/compat_differences_test.go" { // which lists differences and tests no clause
			for _, id := range clause.FindAllString(amqp1Rule.ReplaceAllString(string(f.text), ""), -1) {
				cited[id] = true
			}
		}
	}
	rows := regexp.MustCompile(`(?m)^\| ([A-Z]+-[0-9]{2}) \| ([^|]*) \|$`).FindAllStringSubmatch(text, -1)
	if len(rows) == 0 {
		t.Fatalf("%s has no clauses: this test looks for the wrong thing", page)
	}
	for _, row := range rows {
		if !cited[row[1]] && !strings.HasPrefix(row[2], "Not supported") {
			t.Errorf("%s says that %s is supported, but no test cites it", page, row[1])
		}
	}
}

// amqp1Rule matches the citation of a rule of AMQP 1.0. The page explains it without the prefix.
var amqp1Rule = regexp.MustCompile(`A1-([A-Z][A-Z0-9]*-[0-9]{2})\b`)

// Every rule of AMQP 1.0 that the code cites must have a row, and a test must cite a rule of every row.
func TestRulesOfAMQP1AreExplainedAndTested(t *testing.T) {
	const page = "docs/spec/conformance-amqp-1-0.md"
	rules := regexp.MustCompile(`([A-Z][A-Z0-9]*)-([0-9]{2})(?: to ([0-9]{2}))?`)
	rowOf, untested := map[string]string{}, map[string]bool{}
	for _, row := range regexp.MustCompile(`(?m)^\| [A-Z][^|]*`).FindAllString(read(t, page), -1) {
		untested[row] = true
		for _, m := range rules.FindAllStringSubmatch(row, -1) {
			first, _ := strconv.Atoi(m[2])
			last, _ := strconv.Atoi(m[3])
			for n := first; n <= max(first, last); n++ {
				rowOf[fmt.Sprintf("%s-%02d", m[1], n)] = row
			}
		}
	}
	for _, f := range goFiles(t) {
		for _, m := range amqp1Rule.FindAllStringSubmatch(string(f.text), -1) {
			if row, ok := rowOf[m[1]]; !ok {
				t.Errorf("%s cites %s, which %s does not explain", f.path, m[0], page)
			} else if f.test {
				delete(untested, row)
			}
		}
	}
	for row := range untested {
		t.Errorf("no test cites a rule in the row %q of %s", row, page)
	}
}

// The code names the clause that a line obeys; docs/spec/conformance.md is where a clause is explained.
func TestEveryClauseCitedIsExplained(t *testing.T) {
	const page = "docs/spec/conformance.md"
	text := read(t, page)
	clause := regexp.MustCompile(`\b(WIRE|HDR|ERR|CONN|CHAN|EXCH|ROUTE|TOPIC|HEADERS|CC|AE|QUEUE|QARG|PUB|CONF|TX|QOS|CONS|ACK|REPLY|FLOW|TTL|DLX|LEN|PRIO|SAC|QQ|STR|POL|AUTH|ORD|DUR|API|DEF)-[0-9]{2}\b`)
	number := regexp.MustCompile(`-[0-9]{2}`) // rules out most lines much faster than clause does
	explained := map[string]bool{}
	for _, line := range strings.Split(text, "\n") {
		// A line of a table that begins with a clause explains it.
		if id := clause.FindString(line); id != "" && strings.HasPrefix(line, "| "+id) {
			explained[id] = true
		}
	}
	for _, f := range goFiles(t) {
		for line := range bytes.Lines(f.text) {
			if !number.Match(line) {
				continue
			}
			for _, id := range clause.FindAllString(amqp1Rule.ReplaceAllString(string(line), ""), -1) {
				if !explained[id] {
					t.Errorf("%s cites %s, which %s does not explain", f.path, id, page)
					explained[id] = true // once is enough
				}
			}
		}
	}
}
