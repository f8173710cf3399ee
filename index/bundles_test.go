package index

import (
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/segment"
)

func TestBundlesCountAsTheirMessages(t *testing.T) {
	const records = 5 * chunkSlots
	s := openStore(t, t.TempDir())
	q := s.NewQueue(1)
	var messages []segment.LSN // the record of each
	for lsn := segment.LSN(1); lsn <= records; lsn++ {
		q.Push(Item{LSN: lsn, Size: 100})
		messages = append(messages, lsn)
		if more := int(lsn % 4); more > 0 && lsn/chunkSlots != 2 {
			q.SetBundled(lsn, uint16(more))
			messages = append(messages, slices.Repeat([]segment.LSN{lsn}, more)...)
		}
	}
	check := func(when string) {
		checkQueue(t, q)
		if n, err := q.Count(1, records+1); err != nil || n != len(messages) || q.Bundled() != n-records {
			t.Fatalf("%s: %d messages, %d bundled, %v; want %d messages", when, n, q.Bundled(), err, len(messages))
		}
		for n := 0; n < len(messages); n += 97 {
			if lsn, err := q.Skip(1, uint64(n)); err != nil || lsn != messages[n] {
				t.Fatalf("%s: message %d is in record %d, %v; want %d", when, n, lsn, err, messages[n])
			}
		}
	}
	check("in memory")
	checkpoint(t, s, records, q)
	checkpoint(t, s, records, q)
	check("paged out")
	q, err := s.LoadQueue(1)
	if err != nil {
		t.Fatal(err)
	}
	check("loaded")
}
