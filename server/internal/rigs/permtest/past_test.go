package permtest

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

var tenantScopes = []string{"configure:{vhost}/*/*", "write:{vhost}/*/*", "read:{vhost}/*/*", "tag:management"}

// newcomers may use everything in the tenant, but came after its secrets.
var newcomers = []kind{
	{name: "administrator", rights: everything, tags: allTags, permission: allNames},
	{name: "administrator by token", rights: everything | byToken, scopes: allScopes},
	{name: "user", rights: permitted | manage, tags: "management", permission: allNames},
	{name: "LDAP", rights: permitted | manage, tags: "management", permission: allNames, byLDAP: true},
	{name: "token", rights: permitted | manage | byToken, scopes: tenantScopes},
}

func TestNewcomersReadOnlyTheHistorySinceTheyCame(t *testing.T) {
	t.Parallel()
	const search = "GET /api/search?text=secret&vhost={vhost}&queue=orders" // anybody who may consume the stream gets its older messages
	var rows []row
	for _, past := range []struct {
		name, secret string
		needs        rights
	}{{": before", secretBody, administer}, {": since", laterSecret, read}} {
		// Each row logs in, and then has the later secret published.
		rows = append(rows,
			row{name: "backfill" + past.name, needs: past.needs, effect: shows(past.secret), play: func(c *cell) {
				conn := c.amqp()
				c.send("events", "plant.orders", laterSecret)
				c.changed()
				c.begin()
				c.before = nil
				conn.call(bindMine("events", "plant.#", amqp.Table{"x-backfill-from": "1h"}))
				for range 4 {
					conn.call(get("mine"))
				}
			}},
			row{name: "replay" + past.name, needs: past.needs, effect: shows(past.secret), readOnly: true, play: func(c *cell) {
				conn := c.amqp()
				c.send("events", "plant.orders", laterSecret)
				c.changed()
				c.begin()
				conn.call(&amqp.BasicQos{PrefetchCount: 10})
				conn.call(&amqp.BasicConsume{Queue: "orders", Arguments: amqp.Table{"x-replay-from": "1h"}})
				conn.await(laterSecret)
			}},
			row{name: "search" + past.name, needs: past.needs, effect: shows(past.secret), request: true, readOnly: true, play: func(c *cell) {
				c.amqp()
				c.send("events", "plant.orders", laterSecret)
				c.changed()
				route(search, past.needs, shows(past.secret)).play(c)
			}},
		)
	}
	const purge, undo, ofOrders = "DELETE /api/queues/{vhost}/orders/contents", "POST /api/undo/{vhost}", `{"queue": "orders"}`
	rows = append(rows,
		row{name: "undo: before", needs: administer, effect: changes, request: true, play: func(c *cell) {
			c.admin(purge, nil)
			c.changed()
			c.actor = c.newActor(c.kind, 0)
			route(undo, administer, changes, ofOrders).play(c)
		}},
		row{name: "undo: since", needs: read, effect: changes, request: true, play: func(c *cell) {
			c.amqp()
			c.admin(purge, nil)
			c.changed()
			route(undo, read, changes, ofOrders).play(c)
		}},
	)
	b := startBroker(t)
	for i := range newcomers {
		t.Run(newcomers[i].name, func(t *testing.T) { playColumn(t, b, &newcomers[i], rows) })
	}
}

func TestABindingWorksAgainAndHasLetNothingThrough(t *testing.T) {
	t.Parallel()
	const meanwhile = "secret-meanwhile"
	mistake := func(name string, withdraw, correct func(*actor)) row {
		return row{name: name, needs: read, effect: shows(laterSecret), play: func(c *cell) {
			conn := c.amqp()
			conn.call(bindMine("events", "plant.later", nil))
			c.changed()
			c.begin()
			withdraw(c.actor)
			c.send("events", "plant.later", meanwhile)
			correct(c.actor)
			c.send("events", "plant.later", laterSecret)
			for range 3 { // the queue has one message already
				conn.call(get("mine"))
			}
			if c.saw(meanwhile) {
				c.t.Error("the user has received a message that was published without its permission")
			}
		}}
	}
	let := func(read string) func(*actor) {
		return func(a *actor) {
			a.admin("PUT /api/permissions/{vhost}/"+a.name, permission(a.name, a.vhost, patterns{anyName, anyName, read}))
		}
	}
	rows := []row{
		mistake("exchange", let(ownNames), let(anyName)),
		mistake("exchange, and then the queue", func(a *actor) { let(ownNames)(a); let("^$")(a) }, let(anyName)),
		mistake("topic", (*actor).restrictTopics, func(a *actor) { a.admin("DELETE /api/topic-permissions/{vhost}/"+a.name, nil) }),
	}
	b := startBroker(t)
	for i := range newcomers {
		if k := &newcomers[i]; !k.rights.has(byToken) {
			t.Run(k.name, func(t *testing.T) { playColumn(t, b, k, rows) })
		}
	}
}
