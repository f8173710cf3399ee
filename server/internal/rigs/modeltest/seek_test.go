package modeltest

import (
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

// moment is a time of the broker that separates the model's events: those up to After are earlier, and all others are not.
type moment struct {
	model.Moment
	time time.Time
}

// noteTime adds a moment that a later seek may go to. The model has no clock, so the broker writes records until its time has moved on.
func noteTime(r *run) {
	r.plan("note the time as moment %d", r.m.Now())
	first := slices.MaxFunc(r.writeTimes(), time.Time.Compare)
	r.eventually(func() string {
		if !slices.MinFunc(r.writeTimes(), time.Time.Compare).After(first) {
			return "the broker's time stands still"
		}
		return ""
	})
	r.moments = append(r.moments, moment{r.m.Moment(), first.Add(time.Millisecond)})
}

// writeTimes appends a record to the log of each group, and returns their times.
func (r *run) writeTimes() (times []time.Time) {
	r.call("PUT", "global-parameters/clock", object{"value": 1}, nil)
	r.call("DELETE", "global-parameters/clock", nil, nil)
	r.awaitFlush()
	for group := range max(r.groupCount, 1) {
		var last struct{ Time time.Time }
		query := "log/tail?lines=1&kind=topology"
		if group > 0 {
			query += fmt.Sprint("&group=", group)
		}
		r.call("GET", query, nil, &last)
		times = append(times, last.Time)
	}
	return times
}

// seek moves a queue to a recent moment, to its beginning or to its end.
func seek(r *run) {
	h, q := r.queue(func(q *model.Queue) bool { return !q.Exclusive && (q.Type != model.Stream || r.oneIn(5)) })
	to := pick(r, moment{time: startOfTime}, r.endOfTime())
	if len(r.moments) > 0 && !r.oneIn(4) {
		to = pick(r, r.moments[max(len(r.moments)-3, 0):]...)
	}
	r.seek(h, q, to)
}

func (r *run) seek(h *model.Host, q *model.Queue, to moment) {
	restored, removed, accepted := q.Seek(to.Moment)
	r.plan("%s: seek %s to moment %d", h.Name, q.Name, to.After)
	for _, dryRun := range []bool{true, false} {
		var reply struct {
			forecast
			Messages int
			Removed  int `json:"messages_removed"`
		}
		r.expectAccepted(r.request("POST", path("queues", h.Name, q.Name, "seek"), object{"to": to.time, "dry_run": dryRun}, &reply), accepted)
		r.expect("restored and removed messages", []int{reply.Messages + reply.Replaced, reply.Removed}, []int{restored, removed})
	}
}
