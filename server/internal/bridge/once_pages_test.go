package bridge

import (
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/bridge/numbering"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

func TestSequenceNumbersLastAsLongAsTheirLink(t *testing.T) {
	b, err := broker.Open(broker.Config{Data: t.TempDir(), SegmentSize: 1 << 20})
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(err)
	defer func() { must(b.Close()) }()
	vh := b.VHost("/")
	kept, orphan := &Plan{Key: Key{Name: "kept"}, host: vh}, &Plan{Key: Key{Name: "orphan"}, host: vh}
	start := func(wanted map[Key]*Plan) *pages {
		p := new(pages)
		must(p.find(b, wanted))
		return p
	}
	number := func(p *pages, plan *Plan) amqp.Stamp {
		ledger := numbering.New(randomToken)
		must(p.load(plan, ledger))
		stamp := ledger.Number(amqp.Token{1}, 1)
		must(p.store(plan, ledger.Changes(time.Now())))
		return stamp
	}
	wantPages := func(want int) {
		t.Helper()
		if n := len(vh.ClientKeys.Stored(func(schema.KeyPrefix) bool { return true })); n != want {
			t.Errorf("%d pages are stored, want %d", n, want)
		}
	}

	p := start(nil)
	first := number(p, kept)
	if number(p, orphan) == first {
		t.Error("two links share a producer")
	}
	wantPages(2)
	p = start(map[Key]*Plan{kept.Key: kept})
	if again := number(p, kept); again != first {
		t.Errorf("after a start the message has %v, want %v", again, first)
	}
	wantPages(1)
	must(p.remove(kept.ID()))
	wantPages(0)
}
