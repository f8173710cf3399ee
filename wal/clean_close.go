package wal

import "slices"

// CleanClose proves that this process has closed a log with all its footers and file names synced. The files cannot prove that, because
// they may be read from the page cache. The next log in the directory need not repeat those syncs: see Config.After.
type CleanClose struct {
	spares []string // paths of the files whose headers are wiped, on disk too
}

// CleanClose may be called after Close. It returns nil if the log was never started, had failed, or had no room for a footer.
func (l *Log) CleanClose() *CleanClose { return l.cleanClose }

func (l *Log) noteCleanClose() {
	l.cleanClose = new(CleanClose)
	for _, s := range l.mu.spares {
		l.cleanClose.spares = append(l.cleanClose.spares, s.path)
	}
}

// sortFoundSpares notes which of the found spares are wiped already. It returns all, with those at the end, where they are taken first.
func (l *Log) sortFoundSpares() []string {
	var used, wiped []string
	l.wiped = make(map[string]bool)
	for _, path := range l.found.spares {
		if after := l.cfg.After; after != nil && slices.Contains(after.spares, path) {
			wiped, l.wiped[path] = append(wiped, path), true
		} else {
			used = append(used, path)
		}
	}
	return append(used, wiped...)
}
