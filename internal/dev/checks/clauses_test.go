package checks

import (
	"bytes"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// clausesIn lists the clauses that a table cell names, such as "ACK-01 to 03, TX-04".
func clausesIn(cell string) (ids []string) {
	for _, m := range clauseRange.FindAllStringSubmatch(cell, -1) {
		first, _ := strconv.Atoi(m[2])
		last, _ := strconv.Atoi(m[3])
		for n := first; n <= max(first, last); n++ {
			ids = append(ids, fmt.Sprintf("%s-%02d", m[1], n))
		}
	}
	return ids
}

var (
	clauseRange = regexp.MustCompile(`([A-Z][A-Z0-9]*)-([0-9]{2})(?: to ([0-9]{2}))?`)
	clauseCell  = regexp.MustCompile(`(?m)^\| [A-Z][^|]*`)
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
	rows := regexp.MustCompile(`(?m)^\| ([A-Z]+-[0-9]{2}[^|]*) \| ([^|]*) \|$`).FindAllStringSubmatch(text, -1)
	if len(rows) == 0 {
		t.Fatalf("%s has no clauses: this test looks for the wrong thing", page)
	}
	for _, row := range rows {
		for _, id := range clausesIn(row[1]) {
			if !cited[id] && !strings.HasPrefix(row[2], "Not supported") {
				t.Errorf("%s says that %s is supported, but no test cites it", page, id)
			}
		}
	}
}

// amqp1Rule matches the citation of a rule of AMQP 1.0. The page explains it without the prefix.
var amqp1Rule = regexp.MustCompile(`A1-([A-Z][A-Z0-9]*-[0-9]{2})\b`)

// Every rule of AMQP 1.0 that the code cites must have a row, and a test must cite a rule of every row.
func TestRulesOfAMQP1AreExplainedAndTested(t *testing.T) {
	const page = "docs/spec/conformance-amqp-1-0.md"
	rowOf, untested := map[string]string{}, map[string]bool{}
	for _, row := range clauseCell.FindAllString(read(t, page), -1) {
		untested[row] = true
		for _, id := range clausesIn(row) {
			rowOf[id] = row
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
	for _, cell := range clauseCell.FindAllString(text, -1) {
		for _, id := range clausesIn(cell) {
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
