package queue

import "slices"

// Most of very many queues are idle: they have no message and no timer. A start visits them once, in Recovered, which lists the others
// on the agenda. Clients wait for a promoted follower, and each further visit to 100,000 queues would cost them tens of milliseconds.

// noteRecovered lists a recovered queue for the rest of the start, unless it is idle.
func (q *Queue) noteRecovered() {
	idle := q.Durable && q.stream == nil && q.rules.Holds == ForConsumers && q.rules.Expires <= 0 && q.lanes.live() == 0 && !q.horizon.isLoose()
	if !idle {
		q.agenda.recovered = append(q.agenda.recovered, q)
	}
}

// Recovered returns the queues that a recovery has found with messages or timers, or that are not durable. It is valid until Resume.
func (a *Agenda) Recovered() []*Queue {
	a.recovered = slices.DeleteFunc(a.recovered, (*Queue).Deleted)
	return a.recovered
}

// Resume starts the timers and the dead-lettering of the recovered queues, and returns those queues. Messages that expired meanwhile are
// removed at the next dispatch, but downtime does not count as disuse (TTL-06). The replay has given each queue its current rules.
func (a *Agenda) Resume(now int64) []*Queue {
	a.NoteStart()
	resumed := a.Recovered()
	for _, q := range resumed {
		q.ResumeDeaths()
		q.SetRules(*q.rules, now)
	}
	a.recovered = nil
	return resumed
}
