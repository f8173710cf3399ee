package store

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/wal"
)

// A missing log file may only be misplaced. A broker that serves without it discards its messages for good, so a person decides, with
// Config.Repair. That decision lasts: the next start needs no flag.

const missingAdvice = "put them back, or start once with --repair to continue without their records"

// fillGaps replaces the missing and unreadable files in the middle of the log by files without records. The log is not open yet.
func (s *Store) fillGaps() error {
	if !s.cfg.Repair || s.needsEveryRecord() {
		return nil
	}
	aside := filepath.Join(s.cfg.Data, "quarantine-"+time.Now().UTC().Format("20060102T150405Z"))
	return wal.FillGaps(s.cfg.logDir(), aside, func(r wal.Repaired) error {
		s.cfg.Logger.Warn("--repair: the records of a missing or unreadable log file are lost", "from", r.From, "to", r.To, "original", r.Aside)
		return nil
	})
}

// checkMissingFiles stops the start of a single node whose log lacks files. A replica reports the loss to its cluster, and tools go on,
// because they discard no messages. Call it before anything can be retired.
func (s *Store) checkMissingFiles() error {
	decides := !s.Follows() && s.cfg.Term.Cluster() == nil && (!s.cfg.Offline || s.cfg.Repair)
	if found := &s.Recovery.Log; len(found.Missing) > 0 && decides && !s.cfg.Repair {
		gap := found.Quarantined[found.Missing[0]]
		return fmt.Errorf("log files with the records %d to %d are missing before %s; %s", gap.From, gap.To, gap.Path, missingAdvice)
	}
	// The oldest files leave no gap for the log to notice, but queues still list their messages.
	files := s.Log.Segments()
	if len(files) == 0 || files[0].Base == 1 {
		return nil
	}
	first := files[0]
	for _, h := range s.Hosts() {
		for q := range h.QueuesInTurn {
			switch oldest := oldestBefore(q, first.Base); {
			case oldest == 0:
			case !decides:
				s.Scrubber.report(first.Path, fmt.Errorf("files before this one are missing: a queue needs record %d", oldest))
			case !s.cfg.Repair:
				return fmt.Errorf("log files are missing before %s: queue %q of virtual host %q needs record %d; %s", first.Path, q.Name, h.Name, oldest, missingAdvice)
			default:
				s.cfg.Logger.Warn("--repair: the messages of missing log files are lost", "vhost", h.Name, "queue", q.Name, "from", oldest, "to", first.Base-1)
				q.RemoveRange(oldest, first.Base-1, segment.RemovedDamaged) // as a new index would; the next checkpoint stores it
			}
		}
	}
	return nil
}

// oldestBefore returns the oldest message of a queue if it precedes a record, or else 0.
func oldestBefore(q *queue.Queue, limit segment.LSN) (oldest segment.LSN) {
	for level := range q.Levels() {
		if head, ok := level.Head(); ok && head < limit && q.Has(head) {
			oldest, limit = head, head
		}
	}
	return oldest
}
