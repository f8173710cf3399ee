package wal

import (
	"os"
	"slices"
)

// CleanClose proves that this process has closed a log with all its footers and file names synced. The files cannot prove that, because
// they may be read from the page cache. The next log in the directory need not repeat those syncs: see Config.After.
type CleanClose struct {
	spares []string // paths of the files whose headers are wiped, on disk too
}

// CleanClose may be called after Close. It returns nil if the log was never started, had failed, or had no room for a footer.
func (l *Log) CleanClose() *CleanClose { return l.cleanClose }

func (l *Log) noteCleanClose() {
	l.cleanClose = new(CleanClose)
	for _, s := range l.spares.ready {
		l.cleanClose.spares = append(l.cleanClose.spares, s.path)
	}
}

// addFoundLocked takes the spares that Open has found. Those that are wiped already go to the end, where they are taken first.
func (sp *sparePool) addFoundLocked() {
	var used, wiped []string
	sp.wiped = make(map[string]bool)
	for _, path := range sp.log.found.spares {
		if after := sp.log.cfg.After; after != nil && slices.Contains(after.spares, path) {
			wiped, sp.wiped[path] = append(wiped, path), true
		} else {
			used = append(used, path)
		}
	}
	for ; len(used) > maxSpares+gentleSpares; used = used[1:] { // a crash has interrupted deleteSurplus
		_ = os.Remove(used[0]) // otherwise the next start tries again
	}
	sp.recycled = append(used, wiped...)
}
