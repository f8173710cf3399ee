package copies

import (
	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/segment"
)

// Set is a set of messages, such as those that a queue has had. It takes about a byte for each.
type Set struct {
	links     *Links
	records   roaring64.Bitmap
	originals roaring64.Bitmap // of the records, transitively
	copies    roaring64.Bitmap // known copies of the records; it saves following a long chain twice
}

// NewSet returns an empty set. A copy must be in links before it is added or asked for.
func NewSet(links *Links) *Set { return &Set{links: links} }

// Add adds the message of a record.
func (s *Set) Add(lsn segment.LSN) {
	s.records.Add(uint64(lsn))
	for lsn = s.links.Original(lsn); lsn != 0 && s.originals.CheckedAdd(uint64(lsn)); {
		lsn = s.links.Original(lsn)
	}
}

// AddAll adds the messages of many records. Its time depends on the number of links, not on that of the records.
func (s *Set) AddAll(records *roaring64.Bitmap) {
	s.records.Or(records)
	for _, link := range s.links.links {
		if records.Contains(uint64(link.copy)) {
			s.Add(link.copy)
		}
	}
}

// Records returns exactly the records that were added. The caller must not change the result.
func (s *Set) Records() *roaring64.Bitmap { return &s.records }

// HasCopyOf reports whether the set has a copy of a record.
func (s *Set) HasCopyOf(lsn segment.LSN) bool { return s.originals.Contains(uint64(lsn)) }

// Has reports whether the set has a record, or one of its copies or originals.
func (s *Set) Has(lsn segment.LSN) bool {
	if s.records.Contains(uint64(lsn)) || s.HasCopyOf(lsn) {
		return true
	}
	for at := s.links.Original(lsn); at != 0; at = s.links.Original(at) {
		if s.records.Contains(uint64(at)) || s.copies.Contains(uint64(at)) {
			s.copies.Add(uint64(lsn))
			return true
		}
	}
	return false
}

// HasMessage is like Has, but a forwarded copy stands for its original: an exchange may forward one message many times. original and
// flags are those of the record.
func (s *Set) HasMessage(lsn, original segment.LSN, flags segment.Flags) bool {
	return s.Has(lsn) || flags&segment.FlagForwarded != 0 && s.Has(original)
}
