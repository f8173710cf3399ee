package permtest

import (
	"encoding/json"
	"strconv"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// transactionRouteRows are the routes for prepared transactions. Their ids are as private as the names of connections.
func transactionRouteRows() []row {
	rows := []row{
		route("GET /api/transactions", seeConnections|seeHost, shows(secretConnection)),
		route("GET /api/transactions/{vhost}", seeConnections|seeHost, shows(secretConnection)),
		route("GET /api/transactions/{vhost}/{record}", seeConnections|seeHost, shows(secretConnection)),
		route("POST /api/transactions/{vhost}/unchecked/release", administer|enter, changes),
		route("POST /api/transactions/{vhost}/{record}/commit", administer|enter, changes),
		route("POST /api/transactions/{vhost}/{record}/rollback", administer|enter, changes),
	}
	for i := range rows {
		rows[i] = rows[i].after(func(v *tenant) {
			v.owner.publish("", "orders", secretBody, &amqp.Properties{Headers: amqp.Table{"x-transaction-id": secretConnection}})
			v.owner.mustWork()
		})
	}
	return rows
}

// strandCommit commits a secret after the deletion of its queue, and binds a new queue of the user in that one's place.
func strandCommit(v *tenant) {
	held := &amqp.Properties{Headers: amqp.Table{"x-transaction-id": "stranded"}}
	v.owner.call(&amqp.QueueBind{Queue: "empty", Exchange: "events", RoutingKey: "plant.held"})
	v.owner.publish("events", "plant.held", secretBody, held)
	v.owner.call(&amqp.QueueDelete{Queue: "empty"})
	v.owner.publish("amq.transaction", "commit", "", held)
	v.owner.call(&amqp.QueueDeclare{Queue: "mine-new", Durable: true})
	v.owner.call(&amqp.QueueBind{Queue: "mine-new", Exchange: "events", RoutingKey: "plant.held"})
	v.owner.mustWork()
}

// ownersTransaction returns the record of the transaction that these rows open.
func (v *tenant) ownersTransaction() string {
	var page struct{ Items []struct{ Record int } }
	check(v.t, json.Unmarshal(v.admin("GET /api/transactions/{vhost}?id="+secretConnection, nil), &page))
	if len(page.Items) != 1 {
		v.t.Fatalf("the owner has %d transactions", len(page.Items))
	}
	return strconv.Itoa(page.Items[0].Record)
}

// openTransactions lists the ids in a page of transactions, for a snapshot.
func openTransactions(page []byte) []byte {
	var listed struct{ Items []struct{ ID string } }
	_ = json.Unmarshal(page, &listed) // the virtual host may be gone
	ids, _ := json.Marshal(listed.Items)
	return ids
}
