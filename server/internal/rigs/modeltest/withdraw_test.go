package modeltest

import (
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

var allRights = model.Permission{Configure: ".*", Write: ".*", Read: ".*"}

// planWithdrawal takes a user's read permission away in the model, or all access to the virtual host. The result does so in the broker.
func (r *run) planWithdrawal(h *model.Host, user string) (withdraw func()) {
	if r.oneIn(2) {
		delete(h.Permissions, user)
		return func() { r.call("DELETE", path("permissions", h.Name, user), nil, nil) }
	}
	h.Permissions[user] = model.Permission{Configure: ".*", Write: ".*"}
	return func() { r.putPermission(h.Name, user, h.Permissions[user]) }
}

// withdrawFromConsumer lets a user consume, and withdraws the permission. The consumer is cancelled, and its message is requeued although
// its channel stays open and acks it.
func withdrawFromConsumer(r *run) {
	h, q := r.queue(func(q *model.Queue) bool { return readable(q) && !q.Exclusive && !q.AutoDelete && q.Consumers() == 0 })
	user, c := r.user(), q.OpenChannel(0)
	r.skipUnless(!q.Delays(model.Requeue) && !q.Delays(model.Fail))
	var want model.Entry
	found := false
	if !q.Paused {
		want, found = c.Get()
	}
	c.Settle(c.Held, model.Requeue)
	c.Close()
	withdraw := r.planWithdrawal(h, user)
	r.plan("%s: %s consumes from %s and loses the permission", h.Name, user, q.Name)

	r.putPermission(h.Name, user, allRights)
	conn, err := r.dial(h.Name, user, r.m.Users[user].Password)
	r.must(err)
	ch := r.newChannel(conn)
	cancelled := ch.NotifyCancel(make(chan string, 1))
	r.must(ch.Qos(1, 0, false))
	deliveries, err := ch.Consume(q.Name, "", false, false, false, false, nil)
	r.must(err)
	if found {
		r.expectDelivery(await(r, "a delivery", deliveries), want)
	}
	withdraw()
	await(r, "basic.cancel", cancelled)
	if found {
		r.must(ch.Ack(1, false))
	}
	r.must(conn.Close())
}

// withdrawFromSubscriber lets a user subscribe in a session that ends with its connection, and withdraws the permission. The broker ends both.
func withdrawFromSubscriber(r *run) {
	const id, filter = "visitor", "visitors/only"
	h, user := r.host(), r.user()
	h.Connect(id, model.Connection{CleanStart: true})
	h.Sessions[id].Subscribe(filter, 1)
	h.Sessions[id].Disconnect(false)
	withdraw := r.planWithdrawal(h, user)
	r.plan("%s: %s subscribes and loses the permission", h.Name, user)

	r.putPermission(h.Name, user, allRights)
	d := r.newDevice(mqtt.V311, false)
	d.Connect(id, mqtttest.Login(h.Name+":"+user, r.m.Users[user].Password))
	d.Subscribe(mqtttest.Filter(filter, 1))
	withdraw()
	d.awaitEnd()
}
