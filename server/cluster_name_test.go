package server_test

import (
	"regexp"
	"testing"

	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rigs/nodetest"
	"github.com/millrace-mq/millrace/server/internal/rigs/servertest"
)

func clusterNameOf(t *testing.T, s *servertest.Server) string {
	t.Helper()
	var reply struct{ Name string }
	s.API(t, "GET", "cluster-name", nil, &reply)
	return reply.Name
}

func TestANewBrokerHasANameOfItsOwn(t *testing.T) {
	t.Parallel()
	s := servertest.Start(t, server.Config{})
	name, other := clusterNameOf(t, s), clusterNameOf(t, servertest.Start(t, server.Config{}))
	if !regexp.MustCompile(`^millrace-[0-9a-f]{8}$`).MatchString(name) || name == other {
		t.Errorf("two brokers are called %q and %q", name, other)
	}
	s = s.Restart(t)
	if got := clusterNameOf(t, s); got != name {
		t.Errorf("a restart renamed %q to %q", name, got)
	}
	s.API(t, "POST", "definitions", map[string]any{"global_parameters": []any{map[string]any{"name": "cluster_name", "value": "shop"}}}, nil)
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
	nodetest.Must(t, err)
	if got := clusterNameOf(t, servertest.Start(t, server.Config{Data: data})); got != "millrace" {
		t.Errorf("the name is %q", got)
	}
}
