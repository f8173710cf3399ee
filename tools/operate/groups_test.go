package operate

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
)

func TestClusterStatusShowsThePlacement(t *testing.T) {
	var status api.ClusterStatus
	if err := json.Unmarshal([]byte(`{"cluster":"1","node":"a","may_fail":-1,"groups":[
		{"group":0,"leader":"a","may_fail":1,"vhosts":["/","b","c","d"],"members":[{"name":"a","id":"1","up":true,"caught_up":true}]},
		{"group":1,"leader":"","may_fail":-1,"waiting":"there is no leader","vhosts":[],"members":[{"name":"b","id":"2"}]}]}`), &status); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := printCluster(&out, status); err != nil {
		t.Fatal(err)
	}
	got := strings.Join(strings.Fields(out.String()), " ")
	for _, want := range []string{"0 a a /, b, c and 1 more ok", "1 b (down) no leader", "Group 1: there is no leader.", "are unavailable."} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in:\n%s", want, &out)
		}
	}
}
