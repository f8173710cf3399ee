package admin

import (
	"cmp"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

func replayAction(r *request, p *plan.Plan) error {
	rp, err := r.readReplay()
	if err == nil {
		err = r.noteDryRun(p, rp.dryRun)
	}
	if err != nil {
		return err
	}
	if rp.begun.record == 0 && !rp.begun.parse(p.Choice) {
		rp.begun = replayStart{p.UpTo, time.Now().UnixMilli()}
	}
	p.Choice = rp.begun.String()
	list, err := rp.find(r.Context(), r)
	if err != nil {
		return err
	}
	return r.connected(func(c *connection) (err error) {
		o, n, all := observe(c, p), replayed{Kind: "replayed"}, int(list.found.Messages)
		if p.DryRun && o.dry.SendAll(rp.to.Queue, queue.Load{Messages: all, Bytes: list.found.Bytes}) {
			n.Arrived = all
		} else {
			err = rp.publish(r.Context(), r, c, list, &n, o.dry, func() {
				if p.DryRun {
					r.progress("%d of %s read", n.Messages+n.Gone, units.Count(all, "message"))
				} else {
					r.progress("%d of %s replayed", n.Arrived, units.Count(all, "message"))
				}
			})
		}
		if n.refusal != "" { // a step says so
			err = nil
		}
		if err != nil && (p.DryRun || n.Arrived == 0) {
			return err
		}
		rp.describe(r, p, list, &n, o)
		if p.DryRun {
			return p.SetAnswer(list.found)
		}
		return cmp.Or(err, p.SetAnswer(n))
	})
}

func (rp *replay) describe(r *request, p *plan.Plan, list *replayPlan, n *replayed, o observation) {
	found := &list.found
	p.Title, p.Filters = "Replay messages to "+rp.to.String(), selectionFilters(rp.body.selection("select"))
	if rp.queue != "" {
		p.Filters = append(p.Filters, fmt.Sprintf("the contents of queue %q at %s", rp.queue, found.Time))
	}
	if rp.query.Replay.Missing {
		p.Filters = append(p.Filters, fmt.Sprintf("messages that queue %q lacks", rp.to.Queue))
	}
	p.LimitUndo(api.NoUndo, "A replay cannot be undone.")
	r.addSent(p, n.Arrived, "replayed", 0, &rp.to, o)
	r.leave(p, int(found.Messages)-n.Arrived-n.Unrouted-n.Gone, "left out", cmp.Or(n.refusal, endedEarly))
	r.leave(p, n.Unrouted, "left out", "not accepted by any queue")
	r.leave(p, n.Gone, "left out", "no longer in the log")
	r.leave(p, int(found.Undecoded.Bodies), "left out", "the filter cannot decode the body")
	r.leave(p, int(found.Untold), "left out", "the log does not have the outcome or the consumer")
	r.skip(p, list.repeated, "skipped", replayedBefore)
	r.skip(p, int(found.Letters+found.Moved), "skipped", "dead letters or moved copies of other selected messages")
	for _, doubt := range list.doubts {
		p.Notef("Warning: %s.", doubt)
	}
	if len(r.groupsOf(r.names["vhost"])) > 1 {
		p.Notef("The virtual host is sharded. This replay reads only the log of group %d.", r.api.Group)
	}
	p.Incomplete = p.Incomplete || !p.DryRun && !found.isComplete()
	r.offerRest(p, rp.body, object{"resumes": rp.begun.String()})
	for _, m := range list.first {
		r.sampleMessage(p, rp.queue, segment.LSN(m.LSN), m.Offset)
	}
}
