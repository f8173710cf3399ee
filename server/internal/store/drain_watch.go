package store

import (
	"time"

	"github.com/millrace-mq/millrace/segment"
)

const (
	// watchTime is the least time between two looks at the files.
	watchTime = 5 * time.Second
	// drainHorizon is how soon consumers must finish a file, at their present rate, for compression to be a waste.
	drainHorizon = 10 * time.Minute
)

// drainWatch finds the files that consumers are reading, or will soon have emptied. A follower has no readers, but sees its queues shrink.
type drainWatch struct {
	at    time.Time
	files map[segment.LSN]watchedFile // by last record
}

type watchedFile struct {
	liveUpTo int64 // estimated bytes in this and all older files, which stays comparable when those are merged or retired
	lastRead segment.LSN
	quiet    bool // between the last two looks
}

// look compares files, which have their estimates, with those of the previous look, and marks the quiet ones. A file that has not been
// watched for long enough is not quiet.
func (w *drainWatch) look(files []logFile, now time.Time) {
	if now.Sub(w.at) >= watchTime {
		w.compare(files, now)
	}
	for i := range files {
		files[i].quiet = w.files[files[i].last].quiet
	}
}

func (w *drainWatch) compare(files []logFile, now time.Time) {
	elapsed := now.Sub(w.at)
	seen := make(map[segment.LSN]watchedFile, len(files))
	var upTo, ahead int64 // ahead is the part of upTo that lies ahead of the consumers
	for _, f := range files {
		upTo, ahead = upTo+f.estimate, ahead+f.estimate
		was, known := w.files[f.last]
		drained := was.liveUpTo - upTo
		if known && drained <= 0 {
			ahead = 0
		}
		emptiedSoon := float64(drained)/elapsed.Seconds() > float64(ahead)/drainHorizon.Seconds()
		seen[f.last] = watchedFile{liveUpTo: upTo, lastRead: f.lastRead, quiet: known && was.lastRead == f.lastRead && !emptiedSoon}
	}
	w.at, w.files = now, seen
}
