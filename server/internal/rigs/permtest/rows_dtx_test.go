package permtest

import (
	"encoding/json"

	"github.com/millrace-mq/millrace/internal/wire/amqp010"
)

// ownersXid names the branch that the tenant's owner leaves behind.
var ownersXid = amqp010.Xid{Format: 1, GlobalID: secretName, BranchID: "owner"}

func branchRows010() []row {
	mine := amqp010.Xid{Format: 1, GlobalID: "mine"}
	finish := func(what string, needs rights, e effect, work func(*cell, *amqp010Client), last ...amqp010.Method) row {
		return row{name: last[0].Code().String() + ": " + what, needs: needs, effect: e, play: func(c *cell) {
			conn := c.amqp010()
			conn.run(&amqp010.DtxSelect{}, &amqp010.DtxStart{Xid: mine})
			work(c, conn)
			conn.run(&amqp010.DtxEnd{Xid: mine})
			c.changed() // the xid stays known
			c.begin()
			conn.run(last...)
		}}
	}
	transfer := func(_ *cell, conn *amqp010Client) { conn.publish(forged010("events", "plant.orders")) }
	accept := func(c *cell, conn *amqp010Client) { conn.run(&amqp010.MessageAccept{Transfers: c.takeOrder010(conn)}) }
	onePhase, prepare, commit := &amqp010.DtxCommit{Xid: mine, OnePhase: true}, &amqp010.DtxPrepare{Xid: mine}, &amqp010.DtxCommit{Xid: mine}
	ended, prepared := leaveBranch(), leaveBranch(&amqp010.DtxPrepare{Xid: ownersXid})
	const others = ": another user's branch"
	return []row{
		finish("transfers", write|topics, changes, transfer, onePhase),
		finish("transfers", write|topics, changes, transfer, prepare, commit),
		finish("accepts", read, changesSilently, accept, onePhase),
		finish("accepts", read, changesSilently, accept, prepare, commit),
		row{name: "dtx.start" + others, needs: anyBranch, effect: answers, play: func(c *cell) {
			conn := c.amqp010()
			c.begin()
			conn.run(&amqp010.DtxSelect{}, &amqp010.DtxStart{Xid: ownersXid, Join: true})
		}}.after(ended),
		command(others, anyBranch, answers, &amqp010.DtxGetTimeout{Xid: ownersXid}).after(ended),
		command(others, anyBranch, answers, &amqp010.DtxSetTimeout{Xid: ownersXid, Timeout: 100}).after(ended),
		command(others, anyBranch, answers, &amqp010.DtxPrepare{Xid: ownersXid}).after(ended),
		command(others, anyBranch, changes, &amqp010.DtxCommit{Xid: ownersXid}).after(prepared),
		command(others, anyBranch, answers, &amqp010.DtxRollback{Xid: ownersXid}).after(prepared),
		command(others, anyBranch, shows(secretName), &amqp010.DtxRecover{}).after(prepared),
		command(others, anyBranch, answers, &amqp010.DtxForget{Xid: ownersXid}).after(rollBackByHand).after(prepared),
	}
}

// leaveBranch returns a preparation in which the owner publishes in a branch, ends it and sends more commands.
func leaveBranch(more ...amqp010.Method) func(*tenant) {
	return func(v *tenant) {
		conn := v.dialAMQP010(&transcript{}, "amqp", v.ownerName, password)
		defer conn.hangUp()
		conn.run(&amqp010.DtxSelect{}, &amqp010.DtxStart{Xid: ownersXid})
		conn.publish(forged010("", "orders"))
		conn.run(&amqp010.DtxEnd{Xid: ownersXid})
		conn.run(more...)
		if conn.refused {
			v.t.Fatalf("the owner was refused: %s", conn.refusal)
		}
	}
}

// rollBackByHand gives the tenant's only branch a heuristic outcome.
func rollBackByHand(v *tenant) {
	var list struct {
		Items []struct{ Record json.Number }
	}
	check(v.t, json.Unmarshal(v.admin("GET /api/transactions/{vhost}?kind=xa", nil), &list))
	if len(list.Items) != 1 {
		v.t.Fatalf("the tenant has %d branches, want 1", len(list.Items))
	}
	v.admin("POST /api/transactions/{vhost}/"+list.Items[0].Record.String()+"/rollback", nil)
}
