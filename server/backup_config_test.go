package server_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/server/rig"
)

func TestBadBackupSettingsRefuseTheStart(t *testing.T) {
	t.Parallel()
	data, link := t.TempDir(), filepath.Join(t.TempDir(), "link")
	rig.Must(t, os.Symlink(data, link))
	for backup, want := range map[server.BackupConfig]string{
		{To: data}:                                   "inside the data folder",
		{To: filepath.Join(link, "not", "yet")}:      "inside the data folder",
		{To: "ftp://127.0.0.1/backup"}:               "s3://BUCKET/PREFIX",
		{To: data + "-backup", Keep: -1}:             "negative",
		{To: data + "-backup", KeyFile: link + "/k"}: "key file",
		{KeyFile: "k"}:                               "needs --backup-to",
	} {
		if _, err := server.Open(server.Config{Data: data, Listen: rig.AnyPort, Backup: backup}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", backup, err, want)
		}
	}
}

// awaitLine waits until the backup has count lines, each of which ends the previous, and the last can restore all groups.
func awaitLine(t *testing.T, catalog *offsite.Catalog, count, groups int) (id string) {
	t.Helper()
	rig.Eventually(t, func() error {
		lines, err := catalog.Lines(t.Context())
		rig.Must(t, err)
		if len(lines) != count || count > 1 && (lines[count-1].Parent != lines[count-2].ID || !lines[count-1].EndsParent) {
			return fmt.Errorf("the lines are %+v, want a chain of %d", lines, count)
		}
		id = lines[count-1].ID
		for group := range groups {
			report, err := catalog.Group(id, group).Verify(t.Context(), nil)
			rig.Must(t, err)
			if len(report.Faults) > 0 || len(report.Spans) != 1 {
				return fmt.Errorf("group %d: %+v", group, report)
			}
		}
		return nil
	})
	return id
}

func TestContinuousBackupFollowsRepairGrowthLeaderChangeAndRecovery(t *testing.T) {
	t.Parallel()
	backup := server.BackupConfig{To: t.TempDir()}
	all := rig.New(t, rig.Options{Nodes: 3, Config: server.Config{Backup: backup}}).Cluster
	folder, err := bucket.Open(backup.To, bucket.Config{})
	rig.Must(t, err)
	catalog := offsite.New(folder, nil)
	for i, repair := range []bool{false, true} {
		alone := rig.Start(t, rig.Options{Config: server.Config{Data: all[0].Config.Data, Backup: backup, Repair: repair}})
		awaitLine(t, catalog, i+1, 1)
		alone.Stop()
	}

	for _, n := range all {
		n.Config.Cluster.Groups = 2
	}
	all.Start(t)
	line := awaitLine(t, catalog, 3, 2)
	leader, follower, _ := all.Await(t)
	leader.Stop()
	rig.Eventually(t, func() error {
		return follower.Socket().Request("PUT", "/api/vhosts/under-the-next-leader", struct{}{}, nil)
	})
	for group := range 2 {
		rig.Eventually(t, func() error {
			chunks, err := catalog.Group(line, group).Chunks(t.Context())
			rig.Must(t, err)
			next := chunks[0]
			for range chunks {
				chunk, err := catalog.Group(line, group).Chunk(t.Context(), next)
				rig.Must(t, err)
				for entry := range chunk.Entries() {
					if strings.Contains(string(entry.Batch), "under-the-next-leader") {
						return nil
					}
				}
				next = chunk.Last + 1
			}
			return fmt.Errorf("the backup of group %d lacks the virtual host", group)
		})
	}

	for _, n := range all {
		n.Stop()
		if n != follower {
			rig.Must(t, os.RemoveAll(groupdir.Path(n.Config.Data, 1)))
		}
	}
	rig.Must(t, server.RecoverClusterGroup(follower.Config.Data, 1, false))
	all.Start(t)
	awaitLine(t, catalog, 4, 2)

	for _, n := range all {
		n.Stop()
	}
	rig.Must(t, server.RecoverCluster(follower.Config.Data))
	follower.Config.Cluster.Peers = follower.Config.Cluster.NodeName + "=" + brokertest.FreeAddress(t, "127.0.0.1")
	follower.Start(t)
	awaitLine(t, catalog, 5, 2)
}
