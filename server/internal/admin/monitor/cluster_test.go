package monitor_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
)

func TestDamagedLeaderAdvisesARepairInsteadOfWaiting(t *testing.T) {
	members := []api.MemberStatus{{Name: "a", Role: api.RoleLeader, Up: true}, {Name: "b", Up: true, Lag: 100}}
	status := &api.ClusterStatus{Node: "a", Members: members, Groups: []api.GroupStatus{{}, {Members: members}}}
	for damaged, own := range map[bool][]monitor.Finding{false: nil, true: {{Kind: monitor.DamagedRecords}}} {
		for _, found := range [][]monitor.Finding{monitor.LeaderFindings(status, own), monitor.GroupFindings(status, 1, own)} {
			text := fmt.Sprint(found)
			if strings.Contains(text, "cluster recover") != damaged || strings.Contains(text, "wait for it") == damaged {
				t.Errorf("damaged: %v, findings: %s", damaged, text)
			}
		}
	}
}
