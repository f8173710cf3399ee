package selection

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/segment"
)

// endless takes minutes for a record.
const endless = "all(1..100000, all(1..100000, # > 0))"

func settlement(t *testing.T) segment.Record {
	t.Helper()
	var b segment.Batch
	b.AppendSettle(0, 1, 7, segment.SettleAck, []segment.Range{{From: 1, To: 2}})
	r, err := segment.RecordAt(b.Seal(10, 10, 0, 0), segment.BatchHeaderSize)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

type noNames struct{}

func (noNames) QueueName(segment.QueueID) (string, bool) { return "", false }
func (noNames) VHostName(uint32) (string, bool)          { return "", false }

func TestAnExpressionThatDoesNotEndIsLeft(t *testing.T) {
	for name, end := range map[string]func(*Filter){
		"in time":        func(f *Filter) { f.patience = time.Millisecond },
		"when told to":   func(f *Filter) { stopped := make(chan struct{}); close(stopped); f.StopOn(stopped) },
		"not if it ends": nil,
	} {
		where := endless
		if end == nil {
			where = "all(1..100, # > 0)"
		}
		f, err := Compile(&logquery.Selection{Where: where}, time.Now(), noNames{})
		if err != nil {
			t.Fatal(err)
		}
		if end != nil {
			end(f)
		}
		matched := f.Match(settlement(t), time.Now(), nil)
		if ended := end == nil; matched != ended || f.Done() == ended {
			t.Errorf("%s: matched %v, done %v", name, matched, f.Done())
		}
		if err := f.Err(); (name == "in time") != (err != nil && strings.Contains(err.Error(), "--where takes more than")) {
			t.Errorf("%s: %v", name, err)
		}
	}
}
