package logscan

import (
	"bytes"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
	"github.com/millrace-mq/millrace/wal/lookup"
)

// filterMemory bounds the bytes of the stored filters that a command keeps, and those of the filters that it makes.
const filterMemory = 16 << 20

// Filters finds the filters of a reader's files. One goroutine uses it.
type Filters struct {
	reader      *Reader
	only        *lookup.ID                         // see MakeMissing; nil if no filters are made
	stored      map[lookup.Identity]*lookup.Filter // a nil value is a missing filter
	made        map[segment.Range]*lookup.Filter
	latest      lookup.Identity // of the stored filter that is in use, and so not counted in storedBytes
	storedBytes int
	madeBytes   int
}

// NewFilters returns the filters for a reader.
func NewFilters(r *Reader) *Filters {
	return &Filters{reader: r, stored: make(map[lookup.Identity]*lookup.Filter), made: make(map[segment.Range]*lookup.Filter)}
}

// MakeMissing has filters made in memory for the files that have none. That takes one scan on all cores, and spares every trail a slower
// one. From then on, no query may have the keys of another id than this one, which may be the zero ID.
func (fs *Filters) MakeMissing(only lookup.ID) {
	if Workers(fs.reader.job.Ctx) > 0 {
		clear(fs.made)
		fs.only, fs.madeBytes = &only, 0
	}
}

// MakesMissing reports whether MakeMissing is in effect.
func (fs *Filters) MakesMissing() bool { return fs.only != nil }

// next is [lookup.Filter.Next] for any file. All of a file without a filter is wanted.
func (fs *Filters) next(file wal.SegmentInfo, q *lookup.Query, from segment.LSN) (segment.Range, bool) {
	from = max(from, file.Base)
	f := fs.open(file)
	if f == nil && fs.only != nil {
		f = fs.make(file)
	}
	if f == nil {
		return segment.Range{From: from, To: file.Last}, true
	}
	return f.Next(q, from)
}

// open keeps the first filters instead of the latest, because every trail passes them in the same order.
func (fs *Filters) open(file wal.SegmentInfo) *lookup.Filter {
	id := lookup.IdentityOf(file)
	f, known := fs.stored[id]
	if id == fs.latest {
		return f
	}
	if previous := fs.stored[fs.latest]; previous != nil && fs.storedBytes+previous.Memory() > filterMemory {
		delete(fs.stored, fs.latest)
	} else if previous != nil {
		fs.storedBytes += previous.Memory()
	}
	if !known && fs.reader.job.Backup == nil {
		f = lookup.FolderOf(fs.reader.job.Data).Open(file)
	} else if f != nil {
		fs.storedBytes -= f.Memory()
	}
	fs.stored[id], fs.latest = f, id
	return f
}

// make returns nil unless it can read all of the file's records.
func (fs *Filters) make(file wal.SegmentInfo) *lookup.Filter {
	if file.Old && fs.reader.job.Backup != nil { // its number of records is not known
		return nil
	}
	span := segment.Range{From: file.Base, To: file.Last}
	if f, tried := fs.made[span]; tried || fs.madeBytes > filterMemory {
		return f
	}
	fs.made[span] = nil
	b, cursor := lookup.NewBuilder(file), fs.reader.Log.Cursor(file.Base)
	defer cursor.Close()
	b.Only = fs.only
	cursor.Sift(file.Last, newSieves(fs.reader, func() wal.Sieve { return keepIf(lookup.NewScreen(fs.only).HasKeys) })...)
	for left := recordsIn(file); left > 0; left-- {
		more, dropped := cursor.Next(), cursor.Dropped()
		b.Skip(dropped.Bytes)
		if left -= dropped.Records; left == 0 {
			break
		}
		if !more || cursor.LSN() > file.Last || fs.reader.Interrupted() != nil || b.Add(cursor.Record(), cursor.Time().UnixMilli()) != nil {
			return nil
		}
	}
	fs.reader.unreported += RecordBytes(file)
	fs.reader.updateProgress()
	if data, err := b.Finish(); err == nil && cursor.Skipped() == 0 {
		fs.made[span], fs.madeBytes = lookup.Open(bytes.NewReader(data), file), fs.madeBytes+2*len(data)
	}
	return fs.made[span]
}

func recordsIn(file wal.SegmentInfo) int {
	if file.Old {
		return file.Records
	}
	return int(file.Last + 1 - file.Base)
}

// records calls visit with the wanted records from one on, and with some others, until it returns false. The reader stays where it is.
func (fs *Filters) records(q *lookup.Query, from segment.LSN, visit func(segment.Record) bool) {
	for file := range fs.reader.Log.SegmentsFrom(from) {
		for from <= file.Last {
			part, ok := fs.next(file, q, from)
			if !ok {
				break
			}
			cursor := fs.reader.Log.Cursor(part.From)
			for ok && cursor.LSN() < part.To && cursor.Next() && cursor.LSN() <= part.To {
				ok = visit(cursor.Record()) && fs.reader.Interrupted() == nil
			}
			cursor.Close()
			if from = part.To + 1; !ok {
				return
			}
		}
	}
}
