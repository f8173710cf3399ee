package queue

import (
	"cmp"
	"slices"
)

// A quorum queue may make a returned message wait before it is delivered again (QQ-07), and any queue one that cannot
// be read from the disk. Meanwhile it is held by nobody. What waits is not in the log: after a restart it is ready at once.

// retry is a message that has come back and will wait.
type retry struct {
	wait  int64 // ms
	entry entry
}

// retries are the messages that wait, in batches that end together, the earliest first. Millions may come back at once, when
// a consumer goes, so they take no memory each: see type deathList, which is what a batch holds them in.
type retries []retryBatch

type retryBatch struct {
	at   int64 // ms
	list deathList
}

// Beyond so many batches a message joins one that ends a little later: by no more than this part of its wait.
const (
	manyBatches  = 1024
	latenessPart = 32
)

// add lets a message wait until a time.
func (r *retries) add(at, wait int64, e entry) {
	i, found := slices.BinarySearchFunc(*r, at, func(b retryBatch, at int64) int { return cmp.Compare(b.at, at) })
	if !found && (len(*r) < manyBatches || i == len(*r) || (*r)[i].at-at > wait/latenessPart) {
		if len(*r) >= manyBatches {
			at += wait / latenessPart // others may join it
		}
		*r = slices.Insert(*r, i, retryBatch{at: at})
	}
	(*r)[i].list.add(deathKind{level: e.level}, e.position)
}

// unreadWait is how long a message waits that the disk did not give, in milliseconds: somebody may mend it.
const unreadWait = 30_000

// postpone returns an entry that could not be read. It has failed nobody, so that does not count.
func (q *Queue) postpone(e entry) {
	if !q.deleted {
		q.returned = append(q.returned, retry{unreadWait, e})
		q.agenda.schedule(q)
	}
}

// retryWait is how long a message that came back that often waits, in milliseconds.
func (r *Rules) retryWait(returns Returns, failed bool) int64 {
	if failed && !r.RetryFailed || !failed && !r.RetryReturned {
		return 0
	}
	wait := r.RetryMin
	if n := returns.Acquisitions(); wait > 0 && n > 1 {
		wait *= n // the most of both is far from an overflow: see Rules
	}
	if r.RetryMax > 0 {
		wait = min(wait, r.RetryMax)
	}
	return wait
}

// startWaits begins the waits of what has come back since the last dispatch.
func (q *Queue) startWaits(now int64) {
	for _, r := range q.returned {
		q.retries.add(now+r.wait, r.wait, r.entry)
	}
	if q.returned = q.returned[:0]; cap(q.returned) > turn {
		q.returned = nil
	}
}

// endWaits makes the messages ready that have waited long enough, as many as this turn permits.
func (q *Queue) endWaits(now int64) {
	ended := false
	for len(q.retries) > 0 && q.retries[0].at <= now && (q.retries[0].list.count == 0 || q.mayGoOn()) {
		list := &q.retries[0].list
		if list.count == 0 {
			q.retries = slices.Delete(q.retries, 0, 1)
			continue
		}
		kind, at := list.front()
		list.drop()
		q.lanes.of(kind.level).Requeue(at)
		q.changing()
		ended = true
	}
	if len(q.retries) == 0 {
		q.retries = nil
	}
	if ended {
		q.agenda.schedule(q)
		q.wake()
	}
}
