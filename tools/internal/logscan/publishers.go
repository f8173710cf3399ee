package logscan

import (
	"slices"
	"strings"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
	"github.com/millrace-mq/millrace/wal/lookup"
)

// maxCopies limits how far a chain of dead letters and retries is followed back.
const maxCopies = 1000

// maySee reports whether the user may see a publisher's connection.
func (r *Reader) maySee(p *segment.Publisher) bool {
	return r.SeesAllPublishers() || r.job.Scope.Viewer == p.Login
}

// SeesAllPublishers reports whether the user may see the connections of other users.
func (r *Reader) SeesAllPublishers() bool {
	return !r.Restricted() || r.job.Scope.Viewer == logquery.AnyLogin
}

// PublisherOf returns who published a message or, if the broker has copied it, its original. in is the record that was published. The
// publisher is nil if the log does not say, or the user may not see it. If that record is an edit, its publisher is the editor.
func (fs *Filters) PublisherOf(lsn segment.LSN) (_ *segment.Publisher, in segment.LSN, _ *Edit) {
	r := fs.reader
	for i := 0; i < maxCopies && lsn != 0; i++ {
		p, original := fs.ownPublisher(lsn)
		edit := r.notedEdit(lsn)
		if p == nil && edit == nil {
			lsn = original
			continue
		}
		if p == nil || !r.maySee(p) {
			return nil, 0, edit
		}
		if edit != nil {
			edit.User = p.User
		}
		return p, lsn, edit
	}
	return nil, 0, nil
}

// ownPublisher finds the publisher of one record. Of the copies, only a moved or replayed one can have a publisher: the operator.
func (fs *Filters) ownPublisher(lsn segment.LSN) (found *segment.Publisher, original segment.LSN) {
	cursor := fs.reader.Log.Cursor(lsn)
	defer cursor.Close()
	if !cursor.Next() || cursor.LSN() != lsn {
		return nil, 0
	}
	vhost, original := cursor.Record().VHost(), originalOf(cursor.Record())
	if original != 0 && cursor.Record().Flags()&segment.FlagMoved == 0 && !IsReplay(cursor.Record()) {
		return nil, original
	}
	passed := false // a list has named a later message, so only the other lists of its batch remain
	lists := lookup.Query{Keys: []lookup.Key{lookup.Publishers(vhost), lookup.Start}}
	fs.records(&lists, lsn+1, func(record segment.Record) bool {
		if kind := record.Kind(); kind != segment.KindPublishers || record.VHost() != vhost {
			return kind == segment.KindPublishers || kind != segment.KindStart && !passed
		}
		all, _ := record.Publishers() // a malformed one names none
		for i := range all {
			for _, span := range all[i].Records {
				if span.From <= lsn && lsn <= span.To {
					found, original = &all[i], 0
					return false
				}
				passed = passed || span.From > lsn
			}
		}
		return true
	})
	return found, original
}

// originalOf returns the record that a message is a copy of, or 0.
func originalOf(r segment.Record) segment.LSN {
	if r.Kind() != segment.KindPublish {
		return 0
	}
	return copies.OriginalOf(r)
}

// PublishedBy returns the records, from one on, that a user, a connection or an address has published, and their copies. An address may lack its port.
// untold has the records whose publishers the log may have lost, by compaction or in a crash. progress is called now and then, and ends the
// search with an error.
func (r *Reader) PublishedBy(name string, from segment.LSN, progress func() error) (found, untold *roaring64.Bitmap, _ error) {
	const recordsPerCall = 4096
	found, untold = roaring64.New(), roaring64.New()
	untold.AddRange(1, uint64(r.CompleteFrom()))
	named, cursor := roaring64.New(), r.Log.Cursor(from)
	defer cursor.Close()
	cursor.Sift(r.Log.Last(), newSieves(r, func() wal.Sieve { return keepIf(func(m segment.Record) bool { return originalOf(m) != 0 }) })...)
	var linked [][2]segment.LSN // with their originals, whose publishers may be named later
	for n := recordsPerCall; cursor.Next(); n += 1 + cursor.Dropped().Records {
		if n >= recordsPerCall {
			n = 0
			if err := progress(); err != nil {
				return nil, nil, err
			}
		}
		if followsCrash(cursor.Record()) { // a list follows its messages
			lastNamed := uint64(0)
			if !named.IsEmpty() {
				lastNamed = named.Maximum()
			}
			untold.AddRange(lastNamed+1, uint64(cursor.LSN()))
		}
		if original := originalOf(cursor.Record()); original != 0 {
			linked = append(linked, [2]segment.LSN{cursor.LSN(), original})
		}
		if cursor.Record().Kind() != segment.KindPublishers {
			continue
		}
		all, err := cursor.Record().Publishers()
		if err != nil {
			r.Fault(err)
		}
		for _, p := range all {
			wanted := r.maySee(&p) && slices.Contains([]string{p.User, p.Connection, p.Peer, hostOf(p.Peer)}, name)
			for _, span := range p.Records {
				named.AddRange(uint64(span.From), uint64(span.To)+1)
				if wanted {
					found.AddRange(uint64(span.From), uint64(span.To)+1)
				}
			}
		}
	}
	untold.AndNot(named)
	for _, c := range linked {
		if found.Contains(uint64(c[1])) {
			found.Add(uint64(c[0]))
		}
		if untold.Contains(uint64(c[1])) {
			untold.Add(uint64(c[0]))
		} else {
			untold.Remove(uint64(c[0]))
		}
	}
	untold.AndNot(found)
	return found, untold, cursor.Err()
}

// followsCrash reports whether a record notes a start, and the log had not been closed.
func followsCrash(r segment.Record) bool {
	if r.Kind() != segment.KindStart {
		return false
	}
	fields, _ := amqp.RawTable(r.Payload()).Decode() // a malformed one promises nothing
	return fields["clean"] != true
}

func hostOf(address string) string {
	return strings.Trim(address[:max(strings.LastIndexByte(address, ':'), 0)], "[]")
}
