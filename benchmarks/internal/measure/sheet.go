package measure

import (
	"strings"

	"github.com/millrace-mq/millrace/benchmarks/scorecard"
)

// sheet prints tables and verdicts as they are measured, and collects the current part's tables for storage.
type sheet struct {
	*scorecard.Card
	result result
}

// Table prints the head of a table, and adds the table to the result.
func (s *sheet) Table(title string, columns ...string) {
	s.Card.Table(title, columns...)
	s.result.Tables = append(s.result.Tables, &table{Title: title, Columns: columns})
}

// Row prints a row, and adds it to the last table.
func (s *sheet) Row(cells ...string) {
	s.Card.Row(cells...)
	t := s.result.Tables[len(s.result.Tables)-1]
	t.Rows = append(t.Rows, cells)
}

// noneMissed reports a target that applies to each row of a table.
func (s *sheet) noneMissed(target string, missed []string) {
	if len(missed) > 0 {
		target += "; not so for " + strings.Join(missed, "; ")
	}
	s.Target(len(missed) == 0, "%s", target)
}
