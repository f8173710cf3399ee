package main_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/diff"

	"github.com/millrace-mq/millrace/internal/brokertest"
)

// A released folder founds a cluster. Another node's copy must then have all that the release found in the folder.
func TestReleasedFolderFoundsACluster(t *testing.T) {
	binary := currentBinary(t)
	t.Parallel()
	name := filepath.Join(releasedFolders, "f782ebe", "killed-after-checkpoint")
	want, err := os.ReadFile(name + ".txt")
	failOn(t, err)
	cluster := brokertest.NewCluster(t, "--segment-size", "256KiB", "--mqtt-session-expiry", century, "--retain-time", century)
	for _, n := range cluster.Nodes {
		n.Binary = binary
	}
	heir := cluster.Nodes[0]
	failOn(t, unpack(name+".tar.gz", cluster.Nodes[2].Dir))
	cluster.Start(t)
	cluster.Transfer(t, heir)
	cluster.Kill()

	if out := brokertest.RunBinary(t, binary, "cluster", "recover", "--accept-data-loss", "--data", heir.Dir); out.Code != 0 {
		t.Fatalf("cluster recover: %+v", out)
	}
	if got := describeFolder(t, binary, heir.Dir, func(string) bool { return true }); got != string(want) {
		t.Errorf("the contents differ:\n%s", diff.Diff(name+".txt", want, "the copy", []byte(got)))
	}
}
