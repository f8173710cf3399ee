package main_test

import (
	"net/url"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
)

// prepareCommand prepares an XA branch that acks the next message of one queue, and publishes one to another.
func prepareCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 4 {
		ts.Fatalf("usage: prepare GLOBAL-ID FROM TO BODY")
	}
	broker, err := url.Parse(ts.Getenv("URL"))
	ts.Check(err)
	conn, err := amqp010test.Dial(broker.Host, amqp010test.Options{User: "guest", Password: "guest"})
	ts.Check(err)
	defer conn.Abort()
	s, err := conn.Attach("manager")
	ts.Check(err)
	xid := amqp010.Xid{Format: 1, GlobalID: args[0], BranchID: "\x00\xff"}
	ts.Check(s.Run(&amqp010.DtxSelect{}, &amqp010.DtxStart{Xid: xid}))
	ts.Check(s.Subscribe(args[1], "worker", 1))
	d, err := s.Receive()
	ts.Check(err)
	ts.Check(s.Accept(d.ID))
	ts.Check(s.Publish(amqp010test.Persistent("", args[2], args[3])))
	ts.Check(s.Run(&amqp010.DtxEnd{Xid: xid}, &amqp010.DtxPrepare{Xid: xid}))
	ts.Check(conn.Close())
}
