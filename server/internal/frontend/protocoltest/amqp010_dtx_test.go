package protocoltest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server/rig"
)

// someXid has bytes that are no text, as the xids of transaction managers do.
var someXid = wire.Xid{Format: 131077, GlobalID: "\x00\xff order", BranchID: "\x01"}

// xaClient is a session that has selected dtx, on a connection of its own.
type xaClient struct {
	*amqp010test.Session
	t *testing.T
}

func connectXA(t *testing.T, srv *rig.Server, user string) xaClient {
	t.Helper()
	c, err := amqp010test.Connect(srv.Dial(t), amqp010test.Options{User: user, Password: user})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Abort)
	s, err := c.Attach("xa")
	x := xaClient{s, t}
	x.must(err)
	x.must(s.Run(&wire.DtxSelect{}))
	return x
}

// startXA starts a server with the queues "in", which has the message "order", and "out".
func startXA(t *testing.T) (*rig.Server, xaClient) {
	t.Helper()
	t.Parallel()
	srv := rig.Start(t, rig.Options{})
	x := connectXA(t, srv, "guest")
	x.must(x.Run(&wire.QueueDeclare{Queue: "in", Durable: true}, &wire.QueueDeclare{Queue: "out", Durable: true}))
	x.must(x.Publish(amqp010test.Persistent("", "in", "order")))
	return srv, x
}

func (x xaClient) must(err error) {
	x.t.Helper()
	if err != nil {
		x.t.Fatal(err)
	}
}

func (x xaClient) wantStatus(want wire.XAStatus, commands ...wire.Method) {
	x.t.Helper()
	for _, command := range commands {
		if got, err := x.XA(command); err != nil || got != want {
			x.t.Fatalf("%v: status %d, error %v; want status %d", command.Code(), got, err, want)
		}
	}
}

func (x xaClient) wantException(want wire.ErrorCode, commands ...wire.Method) {
	x.t.Helper()
	if err := x.Run(commands...); amqp010test.ErrorCode(err) != want {
		x.t.Fatalf("%v: got %v, want the exception %d", commands[len(commands)-1].Code(), err, want)
	}
}

// wantReady checks the bodies of a queue's ready messages, and leaves them there.
func (x xaClient) wantReady(queue string, want ...string) {
	x.t.Helper()
	deliveries, err := x.Fetch(queue, 100)
	x.must(err)
	var got []string
	for _, d := range deliveries {
		got = append(got, string(d.Body))
		x.must(x.Run(&wire.MessageRelease{Transfers: wire.SetOf(d.ID)}))
	}
	if !slices.Equal(got, want) {
		x.t.Fatalf("queue %s has %q, want %q", queue, got, want)
	}
}

func (x xaClient) wantInDoubt(want ...wire.Xid) {
	x.t.Helper()
	got, err := amqp010test.Call[*wire.RecoverResult](x.Session, &wire.DtxRecover{})
	x.must(err)
	if !slices.Equal(got.InDoubt, want) {
		x.t.Fatalf("recover lists %+v, want %+v", got.InDoubt, want)
	}
}

// process starts a branch that accepts the order and publishes an invoice.
func (x xaClient) process() {
	x.t.Helper()
	x.wantStatus(wire.XAOK, &wire.DtxStart{Xid: someXid})
	x.acceptOrder()
	x.must(x.Publish(amqp010test.Persistent("", "out", "invoice")))
}

func (x xaClient) acceptOrder() {
	x.t.Helper()
	orders, err := x.Fetch("in", 1)
	x.must(err)
	if len(orders) != 1 {
		x.t.Fatal("the order is not ready")
	}
	x.must(x.Accept(orders[0].ID))
}

func (x xaClient) prepare() {
	x.t.Helper()
	x.process()
	x.wantStatus(wire.XAOK, &wire.DtxEnd{Xid: someXid}, &wire.DtxPrepare{Xid: someXid})
}

// wantOutcome checks the queues after the branch of process has ended.
func (x xaClient) wantOutcome(committed bool) {
	x.t.Helper()
	if committed {
		x.wantReady("in")
		x.wantReady("out", "invoice")
	} else {
		x.wantReady("in", "order")
		x.wantReady("out")
	}
}

var xaDecisions = map[string]wire.Method{"commit": &wire.DtxCommit{Xid: someXid}, "rollback": &wire.DtxRollback{Xid: someXid}}

func TestPreparedBranchOutlivesItsServer(t *testing.T) {
	for name, decision := range xaDecisions {
		t.Run(name, func(t *testing.T) {
			srv, x := startXA(t)
			x.prepare()
			x.Conn.Abort()
			srv = srv.Restart(t)
			x = connectXA(t, srv, "guest")
			x.wantInDoubt(someXid)
			x.wantReady("in")
			x.wantReady("out")
			x.must(x.Run(&wire.QueuePurge{Queue: "in"}, &wire.QueuePurge{Queue: "out"}))
			x.wantStatus(wire.XAOK, decision)
			x.wantOutcome(name == "commit")
			x.wantException(wire.NotFound, decision)
			x.Conn.Abort()
			x = connectXA(t, srv.Restart(t), "guest")
			x.wantInDoubt()
			x.wantOutcome(name == "commit")
		})
	}
}

func TestRestartRollsBackAnUnpreparedBranch(t *testing.T) {
	srv, x := startXA(t)
	x.process()
	x.wantStatus(wire.XAOK, &wire.DtxEnd{Xid: someXid})
	x.Conn.Abort()
	x = connectXA(t, srv.Restart(t), "guest")
	x.wantOutcome(false)
	x.wantException(wire.NotFound, &wire.DtxPrepare{Xid: someXid})
}

func TestSessionsJoinAndSuspendABranch(t *testing.T) {
	srv, x := startXA(t)
	other := connectXA(t, srv, "guest")
	x.wantStatus(wire.XAOK, &wire.DtxStart{Xid: someXid}, &wire.DtxEnd{Xid: someXid, Suspend: true})
	x.must(x.Publish(amqp010test.Persistent("", "out", "outside")))
	other.wantStatus(wire.XAOK, &wire.DtxStart{Xid: someXid, Join: true})
	other.acceptOrder()
	other.wantStatus(wire.XAOK, &wire.DtxEnd{Xid: someXid})
	other.must(other.Conn.Close())
	x.wantStatus(wire.XAOK, &wire.DtxStart{Xid: someXid, Resume: true})
	x.must(x.Publish(amqp010test.Persistent("", "out", "invoice")))
	x.wantStatus(wire.XAOK, &wire.DtxEnd{Xid: someXid})
	x.wantReady("in")
	x.wantReady("out", "outside")
	x.wantStatus(wire.XAOK, &wire.DtxCommit{Xid: someXid, OnePhase: true})
	x.wantReady("in")
	x.wantReady("out", "outside", "invoice")
}

func TestLostSessionMakesItsBranchRollbackOnly(t *testing.T) {
	for name, suspends := range map[string]bool{"active": false, "suspended": true} {
		t.Run(name, func(t *testing.T) {
			srv, x := startXA(t)
			x.process()
			if suspends {
				x.wantStatus(wire.XAOK, &wire.DtxEnd{Xid: someXid, Suspend: true})
			}
			x.must(x.Detach())
			x = connectXA(t, srv, "guest")
			x.wantReady("in")
			x.wantStatus(wire.XARolledBack, &wire.DtxPrepare{Xid: someXid}, &wire.DtxCommit{Xid: someXid, OnePhase: true})
			x.wantOutcome(false)
		})
	}
}

func TestTimeoutUndoesABranchWithoutACommand(t *testing.T) {
	_, x := startXA(t)
	x.process()
	x.must(x.Subscribe("in", "again", 1))
	x.must(x.Run(&wire.DtxSetTimeout{Xid: someXid, Timeout: 1}))
	d, err := x.Receive()
	x.must(err)
	if !d.Header.Delivery.Redelivered {
		t.Error("the order is not marked as redelivered")
	}
	x.must(x.Accept(d.ID)) // work after the timeout has no effect either
	x.must(x.Publish(amqp010test.Persistent("", "out", "late")))
	x.wantStatus(wire.XATimedOut, &wire.DtxEnd{Xid: someXid})
	x.wantOutcome(false)
	x.wantStatus(wire.XATimedOut, &wire.DtxPrepare{Xid: someXid})
	x.wantException(wire.NotFound, &wire.DtxGetTimeout{Xid: someXid})
}

func TestMistakesWithBranches(t *testing.T) {
	srv, _ := startXA(t)
	for name, play := range map[string]func(x xaClient, xid wire.Xid){
		"start without select": func(x xaClient, xid wire.Xid) {
			s, err := x.Conn.Attach("plain")
			x.must(err)
			xaClient{s, t}.wantException(wire.CommandInvalid, &wire.DtxStart{Xid: xid})
		},
		"known xid": func(x xaClient, xid wire.Xid) {
			x.wantException(wire.NotAllowed, &wire.DtxStart{Xid: xid}, &wire.DtxEnd{Xid: xid}, &wire.DtxPrepare{Xid: xid}, &wire.DtxStart{Xid: xid})
		},
		"two branches at once": func(x xaClient, xid wire.Xid) {
			x.wantException(wire.IllegalState, &wire.DtxStart{Xid: xid}, &wire.DtxStart{Xid: someXid})
		},
		"branch in a local transaction": func(x xaClient, xid wire.Xid) {
			x.wantException(wire.IllegalState, &wire.TxSelect{}, &wire.DtxStart{Xid: xid})
		},
		"local transaction in a branch": func(x xaClient, xid wire.Xid) {
			x.wantException(wire.IllegalState, &wire.DtxStart{Xid: xid}, &wire.TxSelect{})
		},
		"end without start": func(x xaClient, xid wire.Xid) { x.wantException(wire.IllegalState, &wire.DtxEnd{Xid: xid}) },
		"unknown xid":       func(x xaClient, xid wire.Xid) { x.wantException(wire.NotFound, &wire.DtxForget{Xid: xid}) },
		"long timeout": func(x xaClient, xid wire.Xid) {
			x.wantException(wire.InvalidArgument, &wire.DtxStart{Xid: xid}, &wire.DtxSetTimeout{Xid: xid, Timeout: 3601})
		},
	} {
		t.Log(name)
		play(connectXA(t, srv, "guest"), wire.Xid{GlobalID: name})
	}
}

func TestOperatorsOutcomeIsReportedUntilForget(t *testing.T) {
	for name, status := range map[string]wire.XAStatus{"commit": wire.XAHeuristicCommit, "rollback": wire.XAHeuristicRollback} {
		t.Run(name, func(t *testing.T) {
			srv, x := startXA(t)
			x.prepare()
			x.wantException(wire.IllegalState, &wire.DtxForget{Xid: someXid})
			var list struct{ Items []struct{ Record int64 } }
			srv.API().Call(t, "GET", "/api/transactions", nil, &list)
			if len(list.Items) != 1 {
				t.Fatalf("the API lists %+v", list.Items)
			}
			srv.API().Call(t, "POST", fmt.Sprintf("/api/transactions/%%2F/%d/%s", list.Items[0].Record, name), nil, nil)
			x.Conn.Abort()
			srv = srv.Restart(t)
			x = connectXA(t, srv, "guest")
			x.wantInDoubt(someXid)
			x.wantStatus(status, xaDecisions["commit"], xaDecisions["rollback"])
			x.wantOutcome(name == "commit")
			x.must(x.Run(&wire.DtxForget{Xid: someXid}))
			x.Conn.Abort()
			x = connectXA(t, srv.Restart(t), "guest")
			x.wantInDoubt()
			x.wantOutcome(name == "commit")
			x.wantStatus(wire.XAOK, &wire.DtxStart{Xid: someXid})
		})
	}
}

func addXAUser(t *testing.T, srv *rig.Server, name, write, read string) {
	t.Helper()
	srv.API().Call(t, "PUT", "/api/users/"+name, map[string]string{"password": name, "tags": ""}, nil)
	srv.API().Call(t, "PUT", "/api/permissions/%2F/"+name, map[string]string{"configure": "", "write": write, "read": read}, nil)
}

func TestOnlyItsOwnerOrAnUnrestrictedUserReachesABranch(t *testing.T) {
	srv, _ := startXA(t)
	addXAUser(t, srv, "owner", "amq.default", "in")
	addXAUser(t, srv, "reader", "other", ".*")
	addXAUser(t, srv, "writer", ".*", "other")
	addXAUser(t, srv, "topics", ".*", ".*")
	srv.API().Call(t, "PUT", "/api/topic-permissions/%2F/topics", map[string]string{"exchange": "amq.topic", "write": "^a", "read": "^a"}, nil)
	addXAUser(t, srv, "recovery", ".*", ".*")
	wantRefused := func(users ...string) {
		t.Helper()
		for _, user := range users {
			connectXA(t, srv, user).wantInDoubt()
			for _, command := range []wire.Method{
				&wire.DtxStart{Xid: someXid, Join: true}, &wire.DtxSetTimeout{Xid: someXid, Timeout: 1}, &wire.DtxGetTimeout{Xid: someXid},
				&wire.DtxPrepare{Xid: someXid}, &wire.DtxCommit{Xid: someXid}, &wire.DtxRollback{Xid: someXid}, &wire.DtxForget{Xid: someXid},
			} {
				connectXA(t, srv, user).wantException(wire.UnauthorizedAccess, command)
			}
		}
	}
	owner := connectXA(t, srv, "owner")
	owner.process()
	owner.wantStatus(wire.XAOK, &wire.DtxEnd{Xid: someXid})
	wantRefused("reader", "writer", "topics")
	owner.wantStatus(wire.XAOK, &wire.DtxPrepare{Xid: someXid})
	owner.wantInDoubt(someXid)
	owner.Conn.Abort()
	srv.API().Call(t, "DELETE", "/api/users/owner", nil, nil)
	addXAUser(t, srv, "owner", "other", "other") // somebody else
	wantRefused("reader", "owner")
	recovery := connectXA(t, srv, "recovery")
	recovery.wantInDoubt(someXid)
	recovery.wantStatus(wire.XAOK, &wire.DtxCommit{Xid: someXid})
	recovery.wantOutcome(true)
}

func TestRefusedWorkIsRolledBack(t *testing.T) {
	for name, command := range map[string]wire.Method{"prepare": &wire.DtxPrepare{Xid: someXid}, "commit": &wire.DtxCommit{Xid: someXid, OnePhase: true}} {
		t.Run(name, func(t *testing.T) {
			srv, x := startXA(t)
			x.process()
			x.wantStatus(wire.XAOK, &wire.DtxEnd{Xid: someXid})
			full := map[string]any{"max-length": 0, "overflow": "reject-publish"}
			srv.API().Call(t, "PUT", "/api/policies/%2F/full", map[string]any{"pattern": "^out$", "definition": full}, nil)
			x.wantStatus(wire.XARolledBack, command)
			x.wantOutcome(false)
			x.wantInDoubt()
			if name == "prepare" {
				x.wantStatus(wire.XAOK, &wire.DtxRollback{Xid: someXid})
			}
		})
	}
}

func TestNumberOfUnpreparedBranchesIsLimited(t *testing.T) {
	const limit = 10_000
	srv, x := startXA(t)
	for n := range uint32(limit) {
		for _, command := range []wire.Method{&wire.DtxStart{Xid: wire.Xid{Format: n}}, &wire.DtxEnd{Xid: wire.Xid{Format: n}}} {
			_, err := x.Send(command)
			x.must(err)
		}
	}
	x.must(x.Sync())
	x.wantException(wire.ResourceLimitExceeded, &wire.DtxStart{Xid: someXid})
	connectXA(t, srv, "guest").wantStatus(wire.XAOK, &wire.DtxRollback{}, &wire.DtxStart{Xid: someXid})
}

// Branches outlive their connections, so the account of the virtual host is charged for them.
func TestMemoryOfUnpreparedBranchesIsLimited(t *testing.T) {
	const limit, size = 8 << 20, 512 << 10
	srv, x := startXA(t)
	srv.API().Call(t, "PUT", "/api/vhost-limits/%2F/max-client-memory", map[string]int{"value": limit}, nil)
	large := amqp010test.Persistent("", "out", strings.Repeat("x", size))
	fill := func() (branches uint32) {
		x := connectXA(t, srv, "guest")
		defer x.Conn.Close()
		for ; branches <= limit/size; branches++ {
			xid := wire.Xid{Format: branches}
			x.wantStatus(wire.XAOK, &wire.DtxStart{Xid: xid})
			if err := x.Publish(large); amqp010test.ErrorCode(err) == wire.ResourceLimitExceeded {
				return branches
			}
			x.wantStatus(wire.XAOK, &wire.DtxEnd{Xid: xid})
		}
		t.Fatal("the branches have exceeded the limit")
		return 0
	}
	for range 2 { // the rollbacks give the memory back
		branches := fill()
		if branches < limit/size/2 {
			t.Fatalf("only %d branches have found room", branches)
		}
		x.wantStatus(wire.XARolledBack, &wire.DtxPrepare{Xid: wire.Xid{Format: branches}})
		for n := range branches + 1 {
			x.wantStatus(wire.XAOK, &wire.DtxRollback{Xid: wire.Xid{Format: n}})
		}
	}
}
