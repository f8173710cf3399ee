package permtest

import (
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// A shard has no permissions of its own. It must apply those of its host, also to open connections.
func TestShardsApplyThePermissionsOfTheirHost(t *testing.T) {
	b := startBrokerOn(t, sharded)
	columns := []string{
		"administrator", "token", "another virtual host", "narrow patterns", "no configure", "no write", "no read", "LDAP",
		"patterns withdrawn", "permission withdrawn", "deleted and made again",
	}
	for i, k := range kinds {
		if slices.Contains(columns, k.name) {
			t.Run(k.name, func(t *testing.T) { playColumn(t, b, &kinds[i], shardRows()) })
		}
	}
}

// farPartition is in the second shard.
const farPartition = "parts-1"

// addPartitions gives a sharded tenant a super stream with a secret in the second shard.
func (v *tenant) addPartitions() {
	v.admin("PUT /api/stream/super-streams/{vhost}/parts", `{"partitions": 2}`)
	v.sendToShard(secretBody)
}

func (v *tenant) dialShard(log *transcript, user, password string) *amqpClient {
	shard := *v
	shard.vhost += ".1"
	return shard.dialAMQP(log, "amqp", user, password, amqp.Table{})
}

func (v *tenant) sendToShard(body string) {
	owner := v.dialShard(new(transcript), v.ownerName, password)
	defer owner.hangUp()
	owner.call(&amqp.ConfirmSelect{})
	owner.publish("", farPartition, body, nil)
	owner.mustWork()
}

func (c *cell) enterShard() (conn *amqpClient) {
	c.connect(func() { conn = c.dialShard(&c.transcript, c.name, c.password) })
	c.clients = append(c.clients, conn)
	return conn
}

func shardRows() []row {
	return []row{
		{name: "basic.consume in a shard", needs: read, effect: shows(laterSecret), play: func(c *cell) {
			conn := c.enterShard()
			conn.call(&amqp.BasicQos{PrefetchCount: 10})
			conn.call(&amqp.BasicConsume{Queue: farPartition})
			c.follow(conn, c.sendToShard)
			c.known = nil
		}},
		{name: "basic.publish in a shard", needs: write, effect: changes, play: func(c *cell) {
			conn := c.enterShard()
			conn.call(&amqp.ConfirmSelect{})
			c.begin()
			conn.publish("", farPartition, "forged", nil)
		}},
		{name: "stream Subscribe in a shard", needs: read, effect: shows(secretBody), readOnly: true, play: func(c *cell) {
			conn := c.streamsOver("stream")
			c.begin()
			conn.call(wire.Subscribe, uint8(0), farPartition, wire.Start{Kind: wire.StartFirst}, uint16(10), map[string]string{})
			c.expect(conn, secretBody)
		}},
		streamRequest("DeclarePublisher in a shard", write, answers, wire.DeclarePublisher, uint8(0), "", farPartition).leavesTenant(),
		streamRequest("StreamStats in a shard", read, answers, wire.StreamStats, farPartition).leavesTenant(),
		streamRequest("CreateSuperStream", configure|write|read, changes, wire.CreateSuperStream, "new", []string{"new-0", "new-1"}, []string{"0", "1"}, 0),
		streamRequest("DeleteSuperStream", configure, changes, wire.DeleteSuperStream, "parts"),
		route("DELETE /api/stream/super-streams/{vhost}/{exchange=parts}", manage|enter|configure, changes),
		route("GET /api/queues/{vhost}/{queue=parts-1}", seeHost, answers),
	}
}
