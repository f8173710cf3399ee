package queue

import "github.com/millrace-mq/millrace/segment"

// A record of a stream may be a bundle of many messages. Most consumers get one delivery for each of them. A consumer with
// [Consumer.Chunks] gets one for each record.

// Bundled says that a record which has just been pushed holds more messages besides its first.
func (s *Stream) Bundled(lsn segment.LSN, more uint16) {
	if more > 0 && !s.q.deleted {
		s.entries.SetBundled(lsn, more)
		s.q.stats.countBundled(more)
	}
}

// bundled returns how many more messages than records the stream has. s may be nil.
func (s *Stream) bundled() int {
	if s == nil {
		return 0
	}
	return s.entries.Bundled()
}

// restoreBundles follows the insertion of restored records.
func (s *Stream) restoreBundles(records *segment.RestoreList) {
	for r := range records.All {
		if r.More > 0 {
			s.entries.SetBundled(r.LSN, r.More)
		}
	}
}

// Watch has deleted called, with the state lock held, when the stream is deleted. A nil function ends the watch of that owner.
func (s *Stream) Watch(owner any, deleted func()) {
	if deleted == nil {
		delete(s.watchers, owner)
		return
	}
	if s.watchers == nil {
		s.watchers = make(map[any]func())
	}
	s.watchers[owner] = deleted
}
