package broker_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func openWithService(t *testing.T) *coretest.Fixture {
	logins := []access.Step{{Name: "internal"}, {Name: "service", Backend: &service{}}}
	f := coretest.OpenWith(t, broker.Config{RetainBytes: 1 << 30, Logins: logins})
	f.Client().DurableBound("amq.fanout", "all", "")
	return f
}

// Time stands still in the bubble, so a message shares its millisecond with the login unless the broker parts them.
func TestHistoryOfAServicesUserBeginsAtTheFirstLoginForGood(t *testing.T) {
	for _, end := range coretest.Ends {
		t.Run(end.Name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := openWithService(t)
				f.Client().Post("amq.fanout", "", coretest.Persistent, "before")
				f.User("foreign", "x")
				f.Client().Post("amq.fanout", "", coretest.Persistent, "since")
				time.Sleep(time.Second)
				end.End(f)
				time.Sleep(time.Second)
				c := f.ClientOf(f.User("foreign", "x"), "/")
				f.Succeeds(c.BindQueue("amq.fanout", c.Durable("own"), "", amqp.Table{"x-backfill-from": "first"}))
				coretest.Want(t, "backfill", c.Drain("own"), "since")
			})
		})
	}
}

func TestAServicesUserUndoesNoMoveFromBeforeTheFirstLogin(t *testing.T) {
	t.Parallel()
	f := openWithService(t)
	admin := f.Client()
	admin.Post("amq.fanout", "", coretest.Persistent, "before")
	admin.MoveTo("all", admin.Durable("elsewhere"))
	c := f.ClientOf(f.User("foreign", "x"), "/")
	c.Ordinary = true
	if _, err := c.Undo(past.Query{Queue: "all", Kind: past.Move}, false); err == nil {
		t.Error("the move was undone")
	}
	admin.UndoLast("all", past.Move)
}
