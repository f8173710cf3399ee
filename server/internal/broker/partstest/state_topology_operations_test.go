package partstest_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// operationCases causes each topology operation. The cases run in order, on one data folder.
var operationCases = []operationCase{
	accessCase(access.NoteDirectory{Revision: access.Revision{Cluster: "c", Record: 7}}),
	accessCase(coretest.PutHost("v")),
	accessCase(access.SetVHostLimits{VHost: "v", Limits: access.Limits{access.MaxQueues: 2}}),
	accessCase(access.PutUser{User: access.User{Name: "ann", Hashing: access.SHA256}}),
	accessCase(access.SetUserLimits{User: "ann", Limits: access.Limits{access.MaxChannels: 3}}),
	accessCase(access.SetPermission{Permission: access.Permission{User: "ann", VHost: "v", Read: ".*"}}),
	accessCase(access.SetTopicPermission{Permission: access.TopicPermission{User: "ann", VHost: "v", Exchange: "a", Read: ".*"}}),
	accessCase(access.SetTopicPermission{Permission: access.TopicPermission{User: "ann", VHost: "v", Exchange: "b", Read: ".*"}}),
	accessCase(access.ClearTopicPermission{User: "ann", VHost: "v", Exchange: "a"}),
	accessCase(access.ClearTopicPermissions{User: "ann", VHost: "v"}),
	accessCase(access.ClearPermission{User: "ann", VHost: "v"}),
	accessCase(access.SetVHostParameter{Parameter: access.VHostParameter{VHost: "v", Component: "shovel", Name: "s", Value: "{}"}}),
	accessCase(access.ClearVHostParameter{VHost: "v", Component: "shovel", Name: "s"}),
	accessCase(access.DeleteUser{Name: "ann"}),
	accessCase(access.DeleteVHost{Name: "v"}),
	accessCase(access.PutVHost{VHost: access.VHost{Name: "sharded", Group: access.AnyGroup, Shards: make([]int, 2)}}),
	accessCase(access.PutShared{Shared: superStream}),
	accessCase(access.DeleteShared{SharedID: superStream.SharedID}),
	accessCase(access.SetParameter{Parameter: access.Parameter{Name: "p", Value: `"value"`}}),
	accessCase(access.ClearParameter{Name: "p"}),

	{schema.DeclareExchange, func(c *coretest.Client) error { c.DurableExchange("x", "fanout"); return nil }},
	{schema.DeclareQueue, func(c *coretest.Client) error { c.Durable("q"); return nil }},
	{schema.RestoreQueue, func(c *coretest.Client) error {
		c.Post("amq.fanout", "", coretest.Persistent, "unroutable")
		return c.BindQueue("amq.fanout", "q", "", amqp.Table{"x-rescue": true})
	}},
	{schema.Bind, func(c *coretest.Client) error { return c.BindQueue("x", "q", "", nil) }},
	{schema.Unbind, func(c *coretest.Client) error { return c.UnbindQueue("x", "q", "", nil) }},
	{schema.PauseQueue, func(c *coretest.Client) error { return c.PauseQueue("q", true) }},
	{schema.ResumeQueue, func(c *coretest.Client) error { return c.PauseQueue("q", false) }},
	{schema.PurgeQueue, func(c *coretest.Client) error { _, err := c.Purge("q"); return err }},
	{schema.ReleaseWaiting, func(c *coretest.Client) error {
		c.SendWith("q", "released", coretest.DelayedBy(time.Hour))
		c.MustRelease("q", "released")
		return nil
	}},
	{schema.CancelWaiting, func(c *coretest.Client) error {
		c.SendWith("q", "cancelled", coretest.DelayedBy(time.Hour))
		_, err := c.DropWaiting(c.F.Context(), "q", broker.WaitingQuery{States: coretest.AnyWait})
		return err
	}},
	{schema.NoteRemoval, func(c *coretest.Client) error {
		c.LogRemoval(state.RemovalNote{How: schema.Taken, Name: "q", Count: 1})
		return nil
	}},
	{schema.NotePlan, func(c *coretest.Client) error {
		_, err := c.F.Broker.Registry().LogPlan(&schema.PlanNote{First: 1, Title: "Purge", Result: "1 message purged"}, access.Author{User: "guest", Plan: 7})
		return err
	}},
	{schema.PutPolicy, func(c *coretest.Client) error {
		return c.SetPolicy(policy.Policy{Name: "p", Pattern: "^q$", Definition: map[string]any{"max-length": int64(5)}})
	}},
	{schema.DeletePolicy, func(c *coretest.Client) error { return c.DeletePolicy("p", false) }},
	{schema.DeleteQueue, func(c *coretest.Client) error { _, err := c.DeleteQueue("q", false, false); return err }},
	{schema.DeleteExchange, func(c *coretest.Client) error { return c.DeleteExchange("x", false) }},
	{schema.RaiseFloor, func(c *coretest.Client) error { return c.F.RaiseFloor(state.Floor{Record: 1}) }},
	{schema.KeepErased, func(c *coretest.Client) error {
		store := c.F.Broker.Internals().Store
		return store.KeepErased(store.Term(), (*erasure.Set)(nil).With([]segment.Erased{{LSN: 1, Time: 1}}))
	}},
	{schema.FinishErasure, func(c *coretest.Client) error {
		store := c.F.Broker.Internals().Store
		return store.FinishErasure(store.Term(), 1)
	}},
	{schema.KeepTransient, func(c *coretest.Client) error {
		return errors.Join(c.F.KeepTransient(true), c.F.KeepTransient(false))
	}},
	{schema.DeclareHolding, func(c *coretest.Client) error { return c.VHost().HoldClientState() }},
	{schema.DeclareStream, func(c *coretest.Client) error {
		arguments := amqp.Table{"x-queue-type": "stream", "x-max-length-bytes": 1, "x-stream-max-segment-size-bytes": 1}
		_, err := c.DeclareQueue(topology.QueueDeclaration{Name: "s", Durable: true, Arguments: arguments})
		return err
	}},
	{schema.NoteStream, func(c *coretest.Client) error {
		c.SendConfirmed("s", "over", "the limit")
		c.F.Eventually("retention", func() bool { return c.Ready("s") < 2 })
		return nil
	}},
	{schema.NoteBundles, func(c *coretest.Client) error {
		s, err := c.Ch.FindStream("s", access.Read)
		if err != nil {
			return err
		}
		return errors.Join(s.StoreOffset("reader", 1), c.F.Broker.AwaitAllSafe())
	}},
	{schema.NoteCold, func(c *coretest.Client) error {
		run := cold.Run{Folder: cold.NewFolder(cold.Origin{Line: "line"}), End: cold.Point{Offset: 2}}
		change, store := &queue.StreamState{Cold: &cold.Part{Runs: []cold.Run{run}}}, c.F.Broker.Internals().Store
		return errors.Join(state.NoteStream(store.Term(), c.VHost().Host.Host, c.VHost().QueueNamed("s"), change), c.F.Broker.AwaitAllSafe())
	}},
}

var superStream = &access.Shared{
	SharedID:   access.SharedID{VHost: "sharded", Kind: access.SuperStream, Name: "orders", Number: 1},
	Settings:   amqp.Table{"x-queue-type": "stream"},
	Partitions: []access.Partition{{Stream: "orders-0", Key: "0"}},
}

// threeGroups makes a broker the directory of a cluster that has room for two shards.
type threeGroups struct{ topology.Groups }

func (threeGroups) Own() int                                { return 0 }
func (threeGroups) Count() int                              { return 3 }
func (threeGroups) Cluster() string                         { return "c" }
func (threeGroups) Spread(*access.State, segment.LSN) error { return nil }

type operationCase struct {
	op string
	do func(*coretest.Client) error
}

func accessCase(change access.Change) operationCase {
	return operationCase{change.Op(), func(c *coretest.Client) error { return c.F.Broker.ChangeAccess(change) }}
}

func TestEveryTopologyOperationHasACase(t *testing.T) {
	for op := range schema.Operations {
		if !slices.ContainsFunc(operationCases, func(c operationCase) bool { return c.op == op }) {
			t.Errorf("%s is missing from operationCases", op)
		}
	}
}

func TestEveryTopologyOperationSurvives(t *testing.T) {
	t.Parallel()
	for name, reopen := range map[string]func(*coretest.Fixture){
		"a crash":      func(f *coretest.Fixture) { f.Crash() },
		"a checkpoint": func(f *coretest.Fixture) { f.Restart() },
		"a lost index": func(f *coretest.Fixture) { f.Restart(); f.Crash(coretest.LoseIndex) }, // the restart writes a snapshot
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := coretest.OpenWith(t, broker.Config{KeepUnroutable: true, RetainBytes: 1 << 30, Groups: threeGroups{}})
			for _, test := range operationCases {
				// The first checkpoint leaves only this operation to be replayed or stored.
				before, from := f.TopologyEntries(), f.Broker.Log().Last()
				if err := errors.Join(f.Broker.Internals().Store.Checkpoints.Write(), test.do(f.Client())); err != nil {
					t.Fatalf("%s: %v", test.op, err)
				}
				after, contents := f.TopologyEntries(), queueContents(f)
				coretest.Want(t, test.op+" is in the log", slices.Contains(f.OperationsAfter(from), test.op), true)
				coretest.Want(t, test.op+" changes snapshots", !slices.Equal(before, after), schema.Operations[test.op].InSnapshots)
				reopen(f)
				coretest.Want(t, "topology after "+test.op, f.TopologyEntries(), after)
				coretest.Want(t, "messages after "+test.op, queueContents(f), contents)
			}
		})
	}
}
