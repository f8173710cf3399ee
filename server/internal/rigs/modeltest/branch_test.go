package modeltest

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server/internal/rigs/conservation"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

const transactionHeader = "x-transaction-id"

// branchName finds the result of nameOf in an id as the API shows it.
var branchName = regexp.MustCompile(`tx\d+`)

func nameOf(b *model.Branch) string { return fmt.Sprint("tx", b.Seq) }

func xidOf(b *model.Branch) amqp010.Xid {
	return amqp010.Xid{Format: 1, GlobalID: nameOf(b), BranchID: "b"}
}

// branch picks a branch that is wanted, in any virtual host.
func (r *run) branch(wanted func(*model.Branch) bool) (*model.Host, *model.Branch) {
	h := pickIf(r, model.Sorted(r.m.Hosts), func(h *model.Host) bool { return slices.ContainsFunc(model.Sorted(h.Branches), wanted) })
	return h, pickIf(r, model.Sorted(h.Branches), wanted)
}

func isOpen(b *model.Branch) bool { return b.State == model.Prepared }

func (r *run) expectStatus(s *amqp010test.Session, command amqp010.Method, want amqp010.XAStatus) {
	got, err := s.XA(command)
	r.must(err)
	r.expect(fmt.Sprint("status of ", command.Code()), got, want)
}

// workInBranch publishes and accepts in an XA branch. It mostly prepares the branch, which then stays open.
func workInBranch(r *run) {
	h := r.host()
	b, messages, texts := h.NewBranch(true), make([]model.Message, pick(r, 0, 1, 2, 4)), []string{}
	var source string
	var taken []model.Entry
	if queues := model.Sorted(h.Queues); slices.ContainsFunc(queues, fetchable) && !r.oneIn(4) {
		q := pickIf(r, queues, fetchable)
		var c *model.Channel
		c, taken = r.takeSome(q)
		b.Accept(c)
		c.Close()
		source, texts = q.Name, append(texts, fmt.Sprintf("accept %d from %s", len(taken), q.Name))
	}
	for i := range messages {
		messages[i] = r.messageAMQP010(h)
		texts = append(texts, describeNew(&messages[i]))
	}
	xid, accepted := xidOf(b), true
	var last amqp010.Method
	switch pick(r, "prepare", "prepare", "prepare", "prepare", "commit", "roll back") {
	case "prepare":
		last, accepted = &amqp010.DtxPrepare{Xid: xid}, b.Prepare(messages)
	case "commit":
		last, accepted = &amqp010.DtxCommit{Xid: xid, OnePhase: true}, b.CommitAtOnce(messages)
	default:
		last = &amqp010.DtxRollback{Xid: xid}
		b.Decide(false, false)
	}
	r.plan("%s: XA branch %s, %v: %s", h.Name, nameOf(b), last.Code(), strings.Join(texts, "; "))
	r.inSession(h, func(s *amqp010test.Session) {
		r.must(s.Run(&amqp010.DtxSelect{}))
		r.expectStatus(s, &amqp010.DtxStart{Xid: xid}, amqp010.XAOK)
		if source != "" {
			r.must(s.Run(&amqp010.MessageAccept{Transfers: r.fetch(s, source, taken)}))
		}
		for _, m := range messages {
			r.must(s.Publish(encodeAMQP010(&m, publishing(&m).Headers)))
		}
		r.expectStatus(s, &amqp010.DtxEnd{Xid: xid}, amqp010.XAOK)
	})
	r.inSession(h, func(s *amqp010test.Session) { // the branch has outlived its session
		r.expectStatus(s, last, map[bool]amqp010.XAStatus{true: amqp010.XAOK, false: amqp010.XARolledBack}[accepted])
	})
	_, rolledBack := last.(*amqp010.DtxRollback)
	r.acceptedIf(accepted && !rolledBack, h, messages...)
}

// completeBranch decides a prepared branch as its coordinator. If an operator has been quicker, it learns the outcome and forgets it.
func completeBranch(r *run) {
	h, b := r.branch(func(b *model.Branch) bool { return b.XA })
	var command amqp010.Method = &amqp010.DtxRollback{Xid: xidOf(b)}
	commit := !r.oneIn(3)
	if commit {
		command = &amqp010.DtxCommit{Xid: xidOf(b)}
	}
	want := map[model.BranchState]amqp010.XAStatus{model.Committed: amqp010.XAHeuristicCommit, model.RolledBack: amqp010.XAHeuristicRollback}[b.State]
	if isOpen(b) {
		b.Decide(commit, false)
	} else {
		b.Forget()
	}
	r.plan("%s: %v of %s", h.Name, command.Code(), nameOf(b))
	if !commit {
		r.ledger.Ask(h.Name, "*", conservation.Rollback)
	}
	r.inSession(h, func(s *amqp010test.Session) {
		r.expectStatus(s, command, want)
		if want != amqp010.XAOK {
			r.must(s.Run(&amqp010.DtxForget{Xid: xidOf(b)}))
		}
		r.expect("exception for a branch that has ended", amqp010test.ErrorCode(s.Run(command)), amqp010.NotFound)
	})
}

func recoverBranches(r *run) {
	h := r.host()
	var want []amqp010.Xid
	for _, b := range model.Sorted(h.Branches) {
		if b.XA {
			want = append(want, xidOf(b))
		}
	}
	r.plan("%s: dtx.recover", h.Name)
	r.inSession(h, func(s *amqp010test.Session) {
		got, err := amqp010test.Call[*amqp010.RecoverResult](s, &amqp010.DtxRecover{})
		r.must(err)
		r.expect("branches in doubt", got.InDoubt, want)
	})
}

// publishHeld publishes a transactional message over any version of AMQP, with a new id or an open one.
func publishHeld(r *run) {
	h := r.host()
	b := h.NewBranch(false)
	if r.oneIn(3) {
		h, b = r.branch(func(b *model.Branch) bool { return !b.XA && isOpen(b) })
	}
	version := pick(r, "0-9-1", "0-9-1", "1.0", "0-10")
	m := map[string]func(*model.Host) model.Message{"0-9-1": r.message, "1.0": r.messageAMQP1, "0-10": r.messageAMQP010}[version](h)
	r.sendHeld(h, b, m, version)
}

func (r *run) sendHeld(h *model.Host, b *model.Branch, m model.Message, version string) {
	if h.Ignores.TransactionID && r.oneIn(2) { // the header is off in a new host, and most runs should hold messages
		r.setHeaders(h, model.IgnoredHeaders{Sequence: h.Ignores.Sequence})
	}
	take := b.Hold
	if h.Ignores.TransactionID {
		take = h.Publish
	}
	m.Transactional = true
	want, p := take(m), publishing(&m)
	p.Headers[transactionHeader] = nameOf(b)
	r.plan("%s: publish %s over %s in transaction %s", h.Name, describeNew(&m), version, nameOf(b))
	switch version {
	case "0-9-1":
		r.sendConfirmed(r.connection(h), &m, p, want)
	case "1.0":
		s := r.begin(h)
		link := s.Sender("")
		r.expectOutcome(link.Outcome(link.Send(encodeWithHeaders(&m, p.Headers))), want)
		r.confirmedIf(want.Routed && !want.Refused, m)
		r.close(s)
	default:
		r.transferAMQP010(h, encodeAMQP010(&m, p.Headers), want)
		r.acceptedIf(!want.Refused, h, m)
	}
}

// decideHeld decides a transactional message as its producer. Sometimes it repeats or contradicts an earlier decision.
func decideHeld(r *run) {
	again := r.oneIn(3)
	h, b := r.branch(func(b *model.Branch) bool { return !b.XA && isOpen(b) != again })
	key := pick(r, "commit", "commit", "rollback")
	if isOpen(b) {
		b.Decide(key == "commit", false)
	}
	r.plan("%s: %s of transaction %s, again %v", h.Name, key, nameOf(b), again)
	if key == "rollback" {
		r.ledger.Ask(h.Name, "*", conservation.Rollback)
	}
	ch := r.newChannel(r.connection(h))
	closed := ch.NotifyClose(make(chan *amqp.Error, 1))
	r.must(ch.Confirm(false))
	confirm, err := ch.PublishWithDeferredConfirm("amq.transaction", key, false, false, amqp.Publishing{Headers: amqp.Table{transactionHeader: nameOf(b)}})
	r.must(err)
	agrees := (key == "commit") == (b.State == model.Committed)
	r.expect("confirm of the decision", confirm.Wait(), agrees)
	if agrees {
		r.must(ch.Close())
	} else {
		r.expect("reply code for a contradiction", await(r, "the end of the channel", closed).Code, amqp.PreconditionFailed)
	}
}

func decideAsOperator(r *run) {
	h, b := r.branch(isOpen)
	r.decideAsOperator(h, b, pick(r, "commit", "rollback"))
}

func (r *run) decideAsOperator(h *model.Host, b *model.Branch, action string) {
	b.Decide(action == "commit", true)
	r.plan("%s: %s of %s by an operator", h.Name, action, nameOf(b))
	listed := r.listBranches()
	at := slices.IndexFunc(listed, func(l listedBranch) bool { return branchName.FindString(l.ID) == nameOf(b) })
	r.expect("the API lists "+nameOf(b), at >= 0, true)
	r.call("POST", path("transactions", h.Name, fmt.Sprint(listed[at].Record), action), nil, nil)
}

func ignoreHeaders(r *run) {
	h := r.host()
	r.setHeaders(h, model.IgnoredHeaders{TransactionID: !h.Ignores.TransactionID && r.oneIn(2), Sequence: !h.Ignores.Sequence && r.oneIn(2)})
}

func (r *run) setHeaders(h *model.Host, ignored model.IgnoredHeaders) {
	h.Ignores = ignored
	r.plan("%s: ignore the headers %+v", h.Name, h.Ignores)
	r.call("PUT", path("vhosts", h.Name), h.Ignores, nil)
}

func releaseHeld(r *run) {
	h, _ := r.branch(isOpen)
	want := h.ReleaseHeld()
	r.plan("%s: release all transactional messages", h.Name)
	var reply struct{ Messages int }
	r.call("POST", path("transactions", h.Name, "unchecked", "release"), nil, &reply)
	r.expect("released messages", reply.Messages, want)
}

// rescueCommit replaces the queue of a transactional message, commits the message at any point after the deletion, and rescues it.
func rescueCommit(r *run) {
	h, q := r.queue(func(q *model.Queue) bool { return slices.Contains(queueNames, q.Name) })
	r.skipUnless(!h.Ignores.TransactionID)
	b, m := h.NewBranch(false), r.message(h)
	m.Exchange, m.Key, m.CC = "", q.Name, ""
	r.sendHeld(h, b, m, "0-9-1")
	r.check()
	r.skipUnless(b.Messages > 0)
	r.deleteQueue(h, q)
	steps := []func(){func() { r.declareQueue(h, q.Name) }, func() { r.decideAsOperator(h, b, "commit") }}
	for _, i := range r.rand.Perm(len(steps)) {
		r.check()
		steps[i]()
	}
	r.check()
	r.rescue(h, "", q.Name)
}

// listedBranch is a branch as the API shows it.
type listedBranch struct {
	VHost, ID, Kind, State string
	Record                 int64
	Messages, Acks         int
	DecidedBy              string `json:"decided_by"`
}

func (r *run) listBranches() []listedBranch {
	var list struct{ Items []listedBranch }
	r.call("GET", "transactions?count=1000", nil, &list)
	return list.Items
}

// The API lists the branches that wait for a decision, or for their coordinator to forget one.
func wantBranches(m *model.Broker, f *facts) {
	for _, h := range m.Hosts {
		for _, b := range h.Branches {
			if b.XA || isOpen(b) {
				f.add(h.Name, nameOf(b), "XA", b.XA, b.State, "by an operator", b.ByOperator, "messages", b.Messages, "acks", b.Acks)
			}
		}
	}
}

func gotBranches(r *run, f *facts) {
	for _, b := range r.listBranches() {
		f.add(b.VHost, branchName.FindString(b.ID), "XA", b.Kind == "xa", b.State, "by an operator", b.DecidedBy != "", "messages", b.Messages, "acks", b.Acks)
	}
}
