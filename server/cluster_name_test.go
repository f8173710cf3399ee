package server_test

import (
	"regexp"
	"testing"

	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/rig"
)

func clusterNameOf(t *testing.T, s *rig.Server) string {
	t.Helper()
	var reply struct{ Name string }
	s.API().Call(t, "GET", "/api/cluster-name", nil, &reply)
	return reply.Name
}

func TestANewBrokerHasANameOfItsOwn(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, rig.Options{})
	name, other := clusterNameOf(t, s), clusterNameOf(t, rig.Start(t, rig.Options{}))
	if !regexp.MustCompile(`^millrace-[0-9a-f]{8}$`).MatchString(name) || name == other {
		t.Errorf("two brokers are called %q and %q", name, other)
	}
	s = s.Restart(t)
	if got := clusterNameOf(t, s); got != name {
		t.Errorf("a restart renamed %q to %q", name, got)
	}
	s.API().Call(t, "POST", "/api/definitions", map[string]any{"global_parameters": []any{map[string]any{"name": "cluster_name", "value": "shop"}}}, nil)
	if got := clusterNameOf(t, s.Restart(t)); got != "shop" {
		t.Errorf("after an import, the name is %q", got)
	}
}

func TestAFolderWithoutANameKeepsTheDefault(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	b, err := broker.Open(broker.Config{Data: data, SegmentSize: 1 << 20})
	if err == nil {
		err = b.Close()
	}
	rig.Must(t, err)
	if got := clusterNameOf(t, rig.Start(t, rig.Options{Config: server.Config{Data: data}})); got != "millrace" {
		t.Errorf("the name is %q", got)
	}
}
