package queue_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

func (f *fixture) groupedWithoutRetries() *queue.Queue {
	return f.ruled(func(r *queue.Rules) { r.KeyHeader, r.Groups = "group", true })
}

func (f *fixture) groupOwner(q *queue.Queue, tag string, out *outlet) *queue.Consumer {
	return f.consumeOnCredit(q, queue.Consumer{Tag: tag, Session: queue.NewSession(1, out), OwnsGroups: true})
}

// fetch grants credit for some messages, and takes back what is not used at once.
func (f *fixture) fetch(c *queue.Consumer, messages int64) {
	f.grant(c, messages, queue.Unlimited, false)
	f.grant(c, 0, queue.Unlimited, false)
}

func TestOwnerGetsTheNextMessagesOfItsGroupAndOthersDoNot(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q := f.groupedWithoutRetries()
	f.pushGroups(q, "aaabb")
	one, two := f.groupOwner(q, "one", out), f.groupOwner(q, "two", out)
	f.fetch(one, 1)
	f.fetch(two, 9)
	found, err := f.get(q, queue.NewSession(3, out), false)
	want(t, "a get", []any{found, err}, []any{false, nil})
	f.fetch(one, 1)
	want(t, "deliveries", out.words(), "one:1 two:4 two:5 one:2")
	one.Cancel()
	f.settle(one.Session, 1, false, queue.Released)
	f.fetch(two, 9)
	want(t, "while the owner's session holds one", out.words(), "")
	f.settle(one.Session, 2, false, queue.Acked)
	f.fetch(two, 9)
	want(t, "when the group is free", out.words(), "two:1 two:3")
}

func TestQueueWithRetriesGivesAnOwnerOneMessageOfAGroup(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q := f.grouped()
	f.pushGroups(q, "aab")
	f.fetch(f.groupOwner(q, "c", out), 9)
	want(t, "deliveries", out.words(), "c:1 c:3")
}

// The model: a session may have the oldest ready message of a group of which no other session holds a message. A consumer that does not own
// groups must hold none of that group either.
func TestGroupsMatchAModelUnderOwnersBrowsersAndRescans(t *testing.T) {
	type job struct {
		lsn    segment.LSN
		key    queue.Key
		holder *queue.Consumer
		tag    queue.Tag
	}
	f := newFixture(t)
	for seed := range uint64(60) {
		random, out := rand.New(rand.NewPCG(seed, 0)), newOutlet()
		q := f.groupedWithoutRetries()
		plain, browser := f.consumeOnCredit(q, queue.Consumer{Session: queue.NewSession(1, out)}), f.acquirer(q, queue.NewSession(1, out))
		consumers := []*queue.Consumer{f.groupOwner(q, "one", out), f.groupOwner(q, "two", out), plain}
		var jobs []*job
		mayHave := func(c *queue.Consumer, j *job) bool {
			return j.holder == nil && !slices.ContainsFunc(jobs, func(other *job) bool {
				return other.key == j.key && (other.holder == nil && other.lsn < j.lsn || other.holder != nil && (other.holder != c || c == plain))
			})
		}
		for step := range 300 {
			switch op := random.IntN(20); {
			case op < 5 || len(jobs) == 0:
				key := queue.Key('a' + random.IntN(4))
				f.pushKey(q, key)
				jobs = append(jobs, &job{lsn: f.last, key: key})
			case op < 11:
				c := consumers[random.IntN(len(consumers))]
				i := slices.IndexFunc(jobs, func(j *job) bool { return mayHave(c, j) })
				f.fetch(c, 1)
				got := out.take()
				if i < 0 && len(got) == 0 {
					break
				}
				if i < 0 || len(got) != 1 || got[0].LSN != jobs[i].lsn {
					t.Fatalf("seed %d, step %d: got %+v, want job %d", seed, step, got, i)
				}
				jobs[i].holder, jobs[i].tag = c, got[0].Tag
			case op < 13:
				j := jobs[random.IntN(min(len(jobs), 6))]
				tag := f.acquire(browser, j.lsn)[0]
				if mayHave(browser, j) != (tag != 0) {
					t.Fatalf("seed %d, step %d: acquiring %d gave tag %d", seed, step, j.lsn, tag)
				}
				if tag != 0 {
					j.holder, j.tag = browser, tag
				}
			case op < 19:
				i := random.IntN(min(len(jobs), 6))
				if j, o := jobs[i], []queue.Outcome{queue.Acked, queue.Acked, queue.Returned, queue.Released}[random.IntN(4)]; j.holder != nil {
					f.settle(j.holder.Session, j.tag, false, o)
					if j.holder = nil; o == queue.Acked {
						jobs = slices.Delete(jobs, i, i+1)
					}
				}
			default:
				q.PreparePurge(queue.EveryRecord) // makes the queue scan its groups again
			}
		}
	}
}
