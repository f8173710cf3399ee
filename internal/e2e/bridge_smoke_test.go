package e2e_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestSmokeShovel(t *testing.T) {
	t.Parallel()
	const count, size = 200, 16
	edge, center := brokertest.StartSite(t, nil), brokertest.StartSite(t, nil)
	logLinksOnFailure(t, edge, "/")
	from, to := edge.Connect(t, "/"), center.Connect(t, "/")
	fillNumbered(from, "", from.Declare("readings", classicQueue), count, size)
	to.Declare("inbox", classicQueue)
	edge.SetParameter(t, "shovel", "/", "feed", jsonObject{
		"src-uri": "amqp://", "src-queue": "readings", "dest-uri": center.URL("/"), "dest-queue": "inbox",
	})
	wantEachOnce(to, "inbox", count, size)
	awaitAllAcked(t, edge, "/", "readings")
	brokertest.Eventually(t, "a running shovel that has counted the messages", func() bool {
		var shovels []struct {
			Name, State string
			Forwarded   int
		}
		if err := edge.Request("GET", "/api/shovels", nil, &shovels); err != nil || len(shovels) != 1 {
			t.Fatalf("shovels: %+v, %v", shovels, err)
		}
		return shovels[0].Name == "feed" && shovels[0].State == "running" && shovels[0].Forwarded == count
	})
}
