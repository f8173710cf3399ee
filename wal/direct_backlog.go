package wal

// A backlog that was written past the page cache must be read from the disk, which on a cloud volume costs far more than the cache does.
// So appends use the cache at any rate while a backlog grows and memory is free.
const (
	// A backlog grows if it gets one in backlogShare of the appended bytes. Small shares count, because they are read one by one.
	backlogShare = 256
	// backlogMemory is how long appends stay with the cache after a backlog has grown, in ms.
	backlogMemory = 1000
	// backlogGap is the pause in its growth after which a backlog counts as a new one, in ms.
	backlogGap = 10_000
)

// backlogRule decides whether appends stay with the page cache for a backlog. The flusher owns it. Times are in ms.
type backlogRule struct {
	written, backlog int64 // the totals at the last look
	grewAt           int64
	cached           int64 // bytes that were appended through the cache for the present backlog
	caching          bool  // the last answer of wantsCache

	room, roomAt int64 // the last result of Config.FreeMemory
}

// wantsCache reports whether the next appends should use the page cache. A backlog gets half of the free memory. Its rest bypasses the
// cache, and so does not evict its oldest part, which is read first.
func (r *backlogRule) wantsCache(cfg *Config, now, written int64) bool {
	if cfg.Backlog == nil || cfg.FreeMemory == nil || cfg.Direct != DirectAuto {
		return false
	}
	backlog, appended := cfg.Backlog(), written-r.written
	if r.caching {
		r.cached += appended
	}
	if (backlog-r.backlog)*backlogShare > appended {
		if now-r.grewAt >= backlogGap {
			r.cached = 0
		}
		r.grewAt = now
	}
	r.written, r.backlog = written, backlog
	grows := r.grewAt != 0 && now-r.grewAt < backlogMemory
	if grows && now-r.roomAt >= backlogMemory {
		r.room, r.roomAt = int64(cfg.FreeMemory()/2), now
	}
	r.caching = grows && r.cached < r.room
	return r.caching
}

// due reports whether enough was appended since the last look for its result to mean something.
func (r *backlogRule) due(written int64) bool { return written-r.written >= bypassAfter }
