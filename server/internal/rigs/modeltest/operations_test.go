package modeltest

import "slices"

// operation is something that a client or an operator can do.
//
// Its function chooses what to do, changes the model, calls run.plan, does the same to the broker and compares the answers. It must not
// touch the broker before plan, and must not skip between plan and the broker's part. The run then compares the state.
type operation struct {
	subject, name string
	weight        int
	play          func(*run)
}

// operations returns the table for a run.
func (c config) operations() []operation {
	if c.clusterTest == nil {
		return operations()
	}
	return append(slices.DeleteFunc(operations(), ofBrokers), c.operationsOfCluster()...)
}

// clientOperations returns the operations of the seed that start and end no broker.
func (r *run) clientOperations() []operation {
	return slices.DeleteFunc(slices.Clone(r.table), ofBrokers)
}

func ofBrokers(op operation) bool { return op.subject == "restarts" || op.subject == "follower" }

func (c config) operationsOfCluster() []operation {
	if c.groupCount > 0 {
		return groupOperations()
	}
	return clusterOperations()
}

// clusterOperations replace the restarts and the follower of a single node.
func clusterOperations() []operation {
	return []operation{
		{"restarts", "transfer leadership", 5, transfer},
		{"restarts", "stop the leader", 2, withAllNodes(restart)},
		{"restarts", "kill the leader right after an answer", 4, withAllNodes(killAfterAnswer)},
		{"restarts", "kill the leader before an answer", 3, withAllNodes(killBeforeAnswer)},
		{"restarts", "kill all nodes", 1, killAllNodes},
		{"restarts", "start all nodes without their indexes", 1, rebuildAllNodes},
		{"restarts", "back up and restore the cluster", 1, backUpAndRestore},

		{"follower", "stop or kill a follower", 4, endFollower},
		{"follower", "damage a follower's log", 1, withAllNodes(damageFollower)},
		{"follower", "empty a follower", 3, emptyFollower},
		{"follower", "start the missing node", 12, startMissingNode},
	}
}

// operations returns the table for a single node.
func operations() []operation {
	return []operation{
		{"access", "create or change a virtual host", 4, putHost},
		{"access", "delete a virtual host", 1, deleteHost},
		{"access", "delete a virtual host and undo that", 12, deleteHostAndUndo},
		{"access", "create or change a user", 4, putUser},
		{"access", "delete a user", 2, deleteUser},
		{"access", "set or clear a permission", 8, setPermission},
		{"access", "publish or get as a user", 10, actAsUser},
		{"access", "withdraw a permission from a consumer", 6, withdrawFromConsumer},
		{"access", "withdraw a permission from a subscriber", 2, withdrawFromSubscriber},

		{"topology", "declare a queue", 30, declareQueue},
		{"topology", "delete a queue", 7, deleteQueue},
		{"topology", "declare an exchange", 8, declareExchange},
		{"topology", "delete an exchange", 2, deleteExchange},
		{"topology", "bind a queue", 24, bindQueue},
		{"topology", "bind an exchange", 5, bindExchange},
		{"topology", "unbind", 4, unbind},

		{"policies", "set a policy", 10, setPolicy},
		{"policies", "delete a policy", 8, deletePolicy},
		{"policies", "set a shovel or an upstream", 8, setParameter},
		{"policies", "clear a shovel or an upstream", 4, clearParameter},
		{"policies", "export definitions", 3, exportDefinitions},
		{"policies", "import definitions", 6, importDefinitions},

		{"publishing", "publish with a confirm", 50, publish},
		{"publishing", "publish in a transaction", 20, transact},
		{"publishing", "publish a duplicate", 16, publishAgain},
		{"publishing", "route by content", 12, routeByContent},

		{"consuming", "get without an ack", 8, take},
		{"consuming", "get", 36, get},
		{"consuming", "consume", 10, consume},
		{"consuming", "ack, reject or requeue", 60, settle},
		{"consuming", "settle in a transaction", 14, settleInTransaction},
		{"consuming", "close a channel", 12, closeChannel},
		{"consuming", "reconnect", 2, reconnect},
		{"consuming", "pause or resume", 3, pause},

		{"work queues", "publish jobs", 24, publishJobs},
		{"work queues", "fail a job", 40, failJob},
		{"work queues", "consume with a selector", 5, consumeWithSelector},
		{"work queues", "release or cancel waiting messages", 40, endWaits},
		{"work queues", "move groups while a job is unacked", 24, moveGroups},

		{"rerouting", "chain dead-letter queues", 5, chainQueues},
		{"rerouting", "reject a batch", 12, rejectBatch},
		{"rerouting", "republish", 16, republish},
		{"rerouting", "publish with x-millrace-mqtt", 10, publishCarried},
		{"rerouting", "reroute an MQTT message", 5, rerouteMQTT},

		{"history", "purge", 12, purge},
		{"history", "undo", 30, undo},
		{"history", "backfill", 14, backfill},
		{"history", "rescue", 14, rescue},
		{"history", "move", 16, move},
		{"history", "discard", 10, discard},
		{"history", "retry", 20, retry},
		{"history", "replay a range", 16, replayRange},
		{"history", "export and import", 10, exportAndImport},
		{"history", "work through an incident", 6, workThroughIncident},
		{"history", "note the time", 8, noteTime},
		{"history", "seek", 20, seek},
		{"history", "take the name of a queue", 6, takeQueueName},
		{"history", "take the name of an exchange", 6, takeExchangeName},
		{"history", "fill the history", 3, fillHistory},
		{"history", "erase", 10, erase},

		{"streams", "read from an offset", 12, readStream},
		{"streams", "read with a selector", 8, selectFromStream},
		{"streams", "read from a stored position", 24, resumeStream},
		{"streams", "publish a bundle", 24, publishBundle},
		{"streams", "subscribe over the stream protocol", 16, subscribeToStream},
		{"streams", "store an offset", 16, storeOffset},

		{"MQTT", "connect", 18, connectDevice},
		{"MQTT", "disconnect", 12, disconnectDevice},
		{"MQTT", "subscribe", 26, subscribe},
		{"MQTT", "unsubscribe", 8, unsubscribe},
		{"MQTT", "publish over MQTT", 36, publishMQTT},
		{"MQTT", "repeat and release a message of QoS 2", 12, releaseQoS2},

		{"AMQP 1.0", "transfer a message", 40, publishAMQP1},
		{"AMQP 1.0", "attach a consumer", 20, attachConsumer},
		{"AMQP 1.0", "grant credit or drain", 24, grantCredit},
		{"AMQP 1.0", "send a disposition", 70, dispose},
		{"AMQP 1.0", "detach or lose a consumer", 10, detachConsumer},
		{"AMQP 1.0", "transfer and settle in a transaction", 20, transactAMQP1},
		{"AMQP 1.0", "browse", 12, browseAMQP1},
		{"AMQP 1.0", "subscribe durably", 8, subscribeDurably},
		{"AMQP 1.0", "end a durable subscription", 6, unsubscribeDurably},

		{"AMQP 0-10", "transfer a message over 0-10", 36, publishAMQP010},
		{"AMQP 0-10", "fetch and settle", 36, fetchAMQP010},
		{"AMQP 0-10", "browse and acquire", 30, acquireAMQP010},

		{"transactions", "work in an XA branch", 36, workInBranch},
		{"transactions", "complete a prepared XA branch", 14, completeBranch},
		{"transactions", "recover", 5, recoverBranches},
		{"transactions", "publish a transactional message", 30, publishHeld},
		{"transactions", "decide a transactional message", 16, decideHeld},
		{"transactions", "decide as an operator", 6, decideAsOperator},
		{"transactions", "ignore or heed headers", 6, ignoreHeaders},
		{"transactions", "release transactional messages", 6, releaseHeld},
		{"transactions", "rescue a commit for a deleted queue", 4, rescueCommit},

		{"restarts", "stop and start", 2, restart},
		{"restarts", "kill right after an answer", 4, killAfterAnswer},
		{"restarts", "kill before an answer", 3, killBeforeAnswer},
		{"restarts", "start without the index", 2, startWithoutIndex},
		{"restarts", "back up and restore", 2, backUpAndRestore},
		{"restarts", "migrate by definitions", 1, migrate},
		{"restarts", "compact the log", 2, compact},
		{"restarts", "regroup the log", 3, regroup},

		{"follower", "start a follower from a backup", 2, startFollower},
		{"follower", "compare digests", 10, checkFollower},
		{"follower", "restart the follower", 2, restartFollower},
		{"follower", "fail over to the follower", 3, failOver},
	}
}
