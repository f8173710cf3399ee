package transfer

import (
	"errors"
	"fmt"
	"slices"
)

// An entry that the target refuses stays in the source, which a copy never changes. The target keeps a note of it among the stream's stored
// offsets, and each later run tries the entry again.

// maxRefused limits the entries that wait for a retry. Each retry has a publisher's name of its own, and RabbitMQ remembers only 255.
const maxRefused = 200

// refusedEntry is an entry of the source that the target has refused.
type refusedEntry struct {
	entryMark
	waits bool // the source has it, and the target does not
}

// refusalNote names the stored offset that holds the last source offset of the ith refused entry.
func refusalNote(i int) string { return fmt.Sprint(copyReference, ": refused ", i+1) }

func (s *streamCopy) loadRefused() error {
	for {
		last, found, err := s.target.stored(refusalNote(len(s.refused)))
		if !found {
			return err
		}
		s.refused = append(s.refused, refusedEntry{entryMark: entryMark{offsetRange: offsetRange{last, last + 1}}})
	}
}

// setAside notes a refused entry. The note precedes all later copies in the target's log, so no crash can hide the gap.
func (s *streamCopy) setAside(at offsetRange, cause error) error {
	if s.waiting() == maxRefused {
		return fmt.Errorf("stopped at %v, because %d others are set aside already: %w; raise the target's size limits", at, maxRefused, cause)
	}
	s.warn("%v set aside: %v", at, cause)
	s.refused = append(s.refused, refusedEntry{entryMark{offsetRange: at}, true})
	return s.target.store(refusalNote(len(s.refused)-1), at.end-1)
}

// retryRefused appends the entries that earlier runs have set aside, if the target takes them now.
func (s *streamCopy) retryRefused() error {
	for i := range s.refused {
		e := &s.refused[i]
		reference := fmt.Sprint(copyReference, ": offset ", e.end-1)
		sequence, err := s.target.sequence(reference)
		if err != nil {
			return err
		}
		arrived := sequence > 0
		err = s.source.read(offsetRange{e.first, min(e.end, s.end)}, func(at offsetRange, entry []byte) error {
			if e.entryMark = markOf(at, entry); arrived {
				return nil
			}
			err := s.target.publish(reference, 1, appendEntry(nil, at.end, entry))
			if arrived = err == nil; arrived {
				s.copied += int(at.end - at.first)
			}
			return err
		}, nil)
		switch e.waits = errors.Is(err, errEntryRefused); {
		case e.waits:
			s.warn("%v set aside: %v", e.offsetRange, err)
		case err != nil:
			return err
		case !arrived:
			s.warn("%v is lost: the target refused it, and the source's retention has removed it since", e.offsetRange)
		}
	}
	return nil
}

func (s *streamCopy) wasRefused(offset uint64) bool {
	return slices.ContainsFunc(s.refused, func(e refusedEntry) bool { return e.first <= offset && offset < e.end })
}

func (s *streamCopy) waiting() (entries int) {
	for _, e := range s.refused {
		if e.waits {
			entries++
		}
	}
	return entries
}

func (s *streamCopy) refusalError() error {
	if n := s.waiting(); n > 0 {
		return fmt.Errorf("%d set aside in the source; raise the target's limits for the size of messages and frames, and run the command again", n)
	}
	return nil
}
