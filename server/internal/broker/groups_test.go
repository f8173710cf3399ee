package broker_test

import (
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
)

// linkedGroup connects one of several brokers to the others, as a cluster would.
type linkedGroup struct {
	number int
	all    *[]*coretest.Fixture
}

// openGroups opens three groups. The first has the default user and virtual host.
func openGroups(t *testing.T) []*coretest.Fixture {
	var all []*coretest.Fixture
	for i := range 3 {
		all = append(all, coretest.OpenWith(t, broker.Config{Groups: linkedGroup{i, &all}, NoFirstStart: i > 0}))
	}
	return all
}

func (g linkedGroup) Own() int      { return g.number }
func (linkedGroup) Cluster() string { return "id" }
func (g linkedGroup) Count() int    { return len(*g.all) }

func (g linkedGroup) Forward(author access.Author, changes []access.Change) error {
	return (*g.all)[0].Broker.ChangeAccessBy(author, changes...)
}

func (linkedGroup) CountQueue(int, string, string) (topology.QueueInfo, error) {
	return topology.QueueInfo{}, nil
}

func (g linkedGroup) Spread(s *access.State, lsn segment.LSN) error {
	s, err := s.With(access.NoteDirectory{Revision: access.Revision{Cluster: "id", Record: uint64(lsn)}})
	for i := 1; i < len(*g.all) && err == nil; i++ {
		err = (*g.all)[i].Broker.CopyDirectory(s)
	}
	return err
}

func (g linkedGroup) Define(group int, part *definitions.Part) (definitions.Outcome, error) {
	var sent definitions.Part
	text, err := json.Marshal(part)
	if err := errors.Join(err, json.Unmarshal(text, &sent)); err != nil {
		return definitions.Outcome{}, err
	}
	return (*g.all)[group].Broker.DefinePart(&sent)
}

func hostIn(name string, group int) []access.Change {
	return []access.Change{
		access.PutVHost{VHost: access.VHost{Name: name, Group: group}},
		access.SetPermission{Permission: access.Permission{User: "guest", VHost: name, Configure: ".*", Write: ".*", Read: ".*"}},
	}
}

// placement lists the virtual hosts of each group.
func placement(groups []*coretest.Fixture) string {
	var all []string
	for _, f := range groups {
		var names []string
		for _, h := range f.Broker.Hosts() {
			names = append(names, h.Name)
		}
		all = append(all, strings.Join(names, ","))
	}
	return strings.Join(all, " ")
}

func TestNewVirtualHostGoesToTheEmptiestOrTheNamedGroup(t *testing.T) {
	t.Parallel()
	groups := openGroups(t)
	changeAccess(groups[0], hostIn("named", 1)...)
	changeAccess(groups[2], append(hostIn("a", access.AnyGroup), hostIn("b", access.AnyGroup)...)...)
	changeAccess(groups[0], hostIn("named", 2)...) // an existing host stays
	coretest.Want(t, "placement", placement(groups), "/ named,b a")
	coretest.WantError(t, groups[0].Broker.ChangeAccess(hostIn("c", 3)...), refusal.Precondition, "there is no group 3; the highest is 2 (see --cluster-groups)")
}

func TestGroupReplaysItsCopyOfTheDirectory(t *testing.T) {
	t.Parallel()
	groups := openGroups(t)
	changeAccess(groups[0], hostIn("v", 1)...)
	f := groups[1]
	c := f.ClientOf(f.User("guest", "guest"), "v")
	c.Durable("q")
	c.SendConfirmed("q", "kept")
	older := f.Broker.Access()
	changeAccess(groups[0], hostIn("w", 2)...)
	before := coretest.Tell(f.Broker.Access())
	for _, reopen := range []func(){func() { f.Crash() }, f.Restart, func() { f.Crash(coretest.LoseIndex) }} {
		reopen()
		if err := f.Broker.CopyDirectory(older); err != nil {
			t.Fatal(err)
		}
		coretest.Want(t, "access", coretest.Tell(f.Broker.Access()), before)
		coretest.Want(t, "placement", placement(groups), "/ v w")
		coretest.Want(t, "messages", f.ClientOf(f.User("guest", "guest"), "v").Ready("q"), 1)
	}
	_, err := f.Broker.Connect(f.User("guest", "guest"), "w", coretest.NewSink(f.Broker))
	coretest.WantError(t, err, refusal.NotAllowed, "vhost w not found")

	changeAccess(groups[0], append([]access.Change{access.DeleteVHost{Name: "v"}}, hostIn("v", 1)...)...)
	coretest.Want(t, "the new host has the old one's queue", f.ClientOf(f.User("guest", "guest"), "v").Exists("q"), false)
}

func TestRecoveredDirectoryReclaimsTheHostsThatItHasLost(t *testing.T) {
	t.Parallel()
	groups := openGroups(t)
	changeAccess(groups[0], append(hostIn("replaced", 1), hostIn("lost", 1)...)...)
	f := groups[1]
	c := f.ClientOf(f.User("guest", "guest"), "lost")
	c.Durable("q")
	c.SendConfirmed("q", "kept")

	alone := []*coretest.Fixture{nil, nil, nil}
	cluster := "id"
	recovered := coretest.OpenWith(t, broker.Config{Groups: unspread{linkedGroup{0, &alone}, &cluster}})
	directory := func() *access.State {
		s, _ := recovered.Broker.Access().With(access.NoteDirectory{Revision: access.Revision{Cluster: "new", Record: 1}})
		return s
	}
	changeAccess(recovered, slices.Concat(hostIn("elsewhere", 2), hostIn("same id", 1), hostIn("replaced", 2))...)
	cluster = "new"
	lost := f.Broker.Access().LostIn(directory())
	if err := recovered.Broker.ReclaimHosts(lost); err == nil || !strings.Contains(err.Error(), `"lost" of group 1 conflicts with "same id"`) {
		t.Fatalf("two hosts with one id in one group: error %v", err)
	}
	changeAccess(recovered, append(hostIn("lost", 2), access.DeleteVHost{Name: "same id"})...)
	lost = f.Broker.Access().LostIn(directory())
	if err := recovered.Broker.ReclaimHosts(lost); err == nil || !strings.Contains(err.Error(), `"lost" of group 1 conflicts with "lost"`) {
		t.Fatalf("a namesake that was created after the recovery: error %v", err)
	}
	changeAccess(recovered, access.DeleteVHost{Name: "lost"})
	for range 2 { // the answer may get lost
		if err := recovered.Broker.ReclaimHosts(lost); err != nil {
			t.Fatal(err)
		}
	}
	changeAccess(recovered, hostIn("lost", 1)...)
	recovered.Crash(coretest.LoseIndex)
	if err := f.Broker.CopyDirectory(directory()); err != nil {
		t.Fatal(err)
	}
	coretest.Want(t, "placement", placement([]*coretest.Fixture{recovered, f}), "/ lost")
	coretest.Want(t, "messages", f.ClientOf(f.User("guest", "guest"), "lost").Ready("q"), 1)

	changeAccess(recovered, access.DeleteVHost{Name: "lost"})
	coretest.Want(t, "hosts that a later deletion has lost", len(f.Broker.Access().LostIn(directory())), 0)
}

func TestRecoveredDirectoryDoesNotReuseALostUserID(t *testing.T) {
	t.Parallel()
	original := openGroups(t)[0]
	lost := putUserID(original, "ann")
	cfg := broker.Config{Groups: unspread{linkedGroup{0, new([]*coretest.Fixture)}, new("new")}}
	cfg.Clock.Start = time.UnixMilli(original.Broker.Now()).Add(time.Second)
	recovered := coretest.OpenWith(t, cfg)
	if id := putUserID(recovered, "ann"); id == lost {
		t.Errorf("the new user has the lost one's id %d", id)
	}
}

// unspread is a directory whose changes reach no other group.
type unspread struct {
	linkedGroup
	cluster *string
}

func (g unspread) Cluster() string                       { return *g.cluster }
func (unspread) Spread(*access.State, segment.LSN) error { return nil }

func TestOnlyASingleGroupIgnoresAPlacementThatDoesNotFit(t *testing.T) {
	t.Parallel()
	groups := openGroups(t)
	for _, field := range []string{`"group": 3`, `"shards": 3`} {
		file := `{"vhosts": [{"name": "far", ` + field + `}]}`
		err := groups[0].Broker.ApplyDefinitions(coretest.ParseDefinitions(t, file), nil)
		if _, faulty := errors.AsType[*definitions.Faults](err); !faulty || !strings.Contains(err.Error(), "--cluster-groups") {
			t.Errorf("%s with three groups: error %v", field, err)
		}
		if err := coretest.Open(t).Broker.ApplyDefinitions(coretest.ParseDefinitions(t, file), nil); err != nil {
			t.Errorf("%s on a single node: %v", field, err)
		}
	}
}

func TestDefinitionsReachAllGroupsOrNone(t *testing.T) {
	t.Parallel()
	groups := openGroups(t)
	changeAccess(groups[0], hostIn("old", 1)...)
	apply := func(text string) error {
		d, err := definitions.Parse("file", []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		d.Strict = true
		return groups[0].Broker.ApplyDefinitions(d, nil)
	}
	const file = `{"vhosts": [{"name": "new", "group": 2}],
		"queues": [{"vhost": "old", "name": "q", "durable": true}, {"vhost": "new", "name": "q", "durable": true}],
		"bindings": [{"vhost": "old", "source": "SOURCE", "destination": "q", "destination_type": "queue", "routing_key": ""}]}`
	err := apply(file)
	if _, faulty := errors.AsType[*definitions.Faults](err); !faulty || !strings.HasPrefix(err.Error(), "file:3:") {
		t.Errorf("a binding from a missing exchange: error %v", err)
	}
	coretest.Want(t, "placement after a fault", placement(groups), "/ old ")
	if err := apply(strings.Replace(file, "SOURCE", "amq.topic", 1)); err != nil {
		t.Fatal(err)
	}
	coretest.Want(t, "placement", placement(groups), "/ old new")
	for host, warning := range map[string]string{"far": "the highest is 2", "old": "already in group 1"} {
		if err := apply(`{"vhosts": [{"name": "` + host + `", "group": 9}]}`); err == nil || !strings.Contains(err.Error(), warning) {
			t.Errorf("a group that %s cannot have: error %v", host, err)
		}
	}
	changeAccess(groups[0], hostIn("new", access.AnyGroup)...)
	for group, host := range map[int]string{1: "old", 2: "new"} {
		f := groups[group]
		coretest.Want(t, "queue in "+host, f.ClientOf(f.User("guest", "guest"), host).Exists("q"), true)
	}
}

func TestConfiguredDefinitionsKeepLaterChangesInEveryGroup(t *testing.T) {
	t.Parallel()
	groups := openGroups(t)
	changeAccess(groups[0], hostIn("far", 1)...)
	start := func() {
		d := coretest.ParseDefinitions(t, `{"queues": [{"vhost": "far", "name": "deleted", "durable": true}, {"vhost": "far", "name": "other", "durable": true}]}`)
		d.Configured, d.Lenient = true, true
		groups[0].Succeeds(groups[0].Broker.ApplyDefinitions(d, nil))
	}
	c := groups[1].ClientOf(groups[1].User("guest", "guest"), "far")
	c.Refusing("other", 1)
	start()
	c.DiscardQueue("deleted")
	c.DiscardQueue("other")
	start()
	coretest.Want(t, "the queue that was applied returns", c.Exists("deleted"), false)
	coretest.Want(t, "the queue that had other properties is created", c.Exists("other"), true)
}

func TestAFirstLoginInOneGroupCountsInAll(t *testing.T) {
	t.Parallel()
	groups, who := openGroups(t), access.Subject{User: "ann", Backend: "service"}
	firstLogin := func(f *coretest.Fixture) int64 { return access.NewCache(f.Broker.Control(), who).Grants().FirstLogin }
	groups[1].Broker.NoteLogin(who.Identity())
	want := firstLogin(groups[1])
	coretest.Want(t, "the user is known", want <= groups[1].Broker.Now(), true)
	for _, f := range groups {
		f.Eventually("the first login", func() bool { return firstLogin(f) == want })
	}
}
