package broker

import (
	"errors"
	"sync"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/intake"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// Nearly all transactions are decided before their first check-back, so none has a timer. A virtual host only knows the earliest time at
// which a check-back may be due. The clock then starts a round, which walks the open transactions and finds the next such time.

const (
	checksAtOnce = 1000 // in one batch
	// longestRoundGap is the longest time by which a check-back is late so that rounds are rare, in ms. It is also the pause after a round
	// that found the disk full.
	longestRoundGap = 1000
)

// checkBacks is when a virtual host's next round is due. Its lock is a leaf.
type checkBacks struct {
	sync.Mutex
	due     int64 // ms; 0 if no round is needed
	running bool
}

// checkBackAt asks for a round at a time in ms, unless an earlier one is planned.
func (vh *VHost) checkBackAt(at int64) {
	c := &vh.checkBacks
	c.Lock()
	earlier := c.due == 0 || at < c.due
	if earlier {
		c.due = at
	}
	c.Unlock()
	if earlier {
		vh.broker.clock.wakeAt(at)
	}
}

// tickCheckBacks starts a round if one is due. The clock calls it, and must not wait for the round.
func (vh *VHost) tickCheckBacks(now int64) {
	c := &vh.checkBacks
	c.Lock()
	due := c.due
	start := due != 0 && due <= now && !c.running
	if start {
		c.due, c.running = 0, true
	}
	c.Unlock()
	if start {
		vh.broker.workers.Go(vh.checkBack)
	} else if due > now {
		vh.broker.clock.wakeAt(due)
	}
}

// checkBack runs a round.
func (vh *VHost) checkBack() {
	vh.warnOfTracing()
	round := checkRound{vhost: vh, permitted: make(map[checkTarget]bool)}
	if next := round.run(); next != 0 {
		vh.checkBackAt(next)
	}
	c := &vh.checkBacks
	c.Lock()
	due := c.due
	c.running = false
	c.Unlock()
	if due != 0 { // the clock may have passed that time during the round
		vh.broker.clock.wakeAt(due)
	}
}

// checkRound sends the check-backs that are due. One goroutine owns it.
type checkRound struct {
	vhost     *VHost
	batch     state.Batch
	routes    intake.Intake
	permitted map[checkTarget]bool

	missed  int        // check-backs that reached no queue
	example BranchInfo // the first of them
	why     string
}

// checkTarget is a user's check queue.
type checkTarget struct {
	user  access.Identity
	queue string
}

// run returns when the next round is due, or 0.
func (r *checkRound) run() (next int64) {
	b := r.vhost.broker
	defer r.report()
	r.batch.Begin(r.vhost.Host.Host)
	now := b.Now()
	var err error
	for info := range r.vhost.Branches.List(OpenMessages) {
		at := b.NextCheck(info)
		if at != 0 && at <= now {
			info.Checks, info.CheckedAt = info.Checks+1, now
			r.stage(&info)
			at = b.NextCheck(info)
		}
		if at != 0 && (next == 0 || at < next) {
			next = at
		}
		if r.batch.BranchSteps() >= checksAtOnce {
			if err = r.flush(); err != nil {
				break
			}
			now = b.Now()
		}
	}
	if err == nil {
		err = r.flush()
	}
	switch {
	case errors.Is(err, wal.ErrFull):
		return b.Now() + longestRoundGap
	case err != nil || next == 0: // after an error the log or the term has ended, and the next start continues
		return 0
	}
	return max(next, b.Now()+min(b.checks.first/10, longestRoundGap))
}

// stage adds a check-back and its count to the batch. One that reaches no queue counts too, so that the transaction ends up with an operator.
func (r *checkRound) stage(info *BranchInfo) {
	h := r.vhost.Host.Host
	if !r.batch.Checked(h, info.ID, info.CheckedAt) {
		return
	}
	if !r.mayWrite(checkTarget{info.User, info.CheckQueue}) {
		r.miss(info, "the user has been deleted, or may no longer write to the queue")
		return
	}
	_, id := info.ID.Message()
	m, err := message.NewCheckBack(info.CheckQueue, id, info.Checks, info.CheckedAt)
	var route *state.Route
	if err == nil {
		route, err = r.routes.Route(h, &m)
	}
	if err != nil {
		r.miss(info, err.Error())
	} else if len(route.Queues) == 0 {
		r.miss(info, "the queue does not exist")
	} else if r.routes.Admit(&r.batch, h, &m, route, intake.Returned).Refused {
		r.miss(info, "the queue is full")
	} else {
		r.batch.Publish(h, &m, route)
	}
}

// mayWrite reports whether a user may still write to a check queue. The permissions of a token or a login service cannot be queried without
// a login, so they are checked only at the publish.
func (r *checkRound) mayWrite(to checkTarget) bool {
	may, known := r.permitted[to]
	if !known {
		who := access.Subject{User: to.user.Name, ID: to.user.ID, VHost: r.vhost.Name}
		may = to.user.Backend != "" || to.user.IsOperator() ||
			access.NewCache(r.vhost.broker.state.Control, who).Check(access.Write, access.Queue(to.queue)) == nil
		r.permitted[to] = may
	}
	return may
}

func (r *checkRound) miss(info *BranchInfo, why string) {
	if r.missed++; r.missed == 1 {
		r.example, r.why = *info, why
	}
}

// flush appends the batch. It promises nothing, so it does not wait for the sync: after a crash, the check-backs are sent again.
func (r *checkRound) flush() error {
	vh := r.vhost
	if vh.broker.stopping.Load() {
		return ErrNotLeader
	}
	if r.batch.Count() == 0 {
		return nil
	}
	defer r.batch.Reset()
	r.batch.Durable = true // some queues deliver only what is safe
	stored, err := r.batch.Commit(vh.broker.term, vh.Host.Host)
	if err == nil {
		vh.UnlockAndDispatchAt(stored.Time)
		vh.IndexMemory.Check()
	}
	return err
}

func (r *checkRound) report() {
	if r.missed > 0 {
		r.vhost.broker.logger.Warn("check-backs of transactions reached no queue", "vhost", r.vhost.Name, "count", r.missed,
			"transaction", r.example.ID, "queue", r.example.CheckQueue, "reason", r.why)
	}
}
