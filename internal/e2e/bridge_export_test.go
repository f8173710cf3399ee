package e2e_test

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// recordedExport is what RabbitMQ 4.2.5 exported in testFreshExport. Its links go between the virtual hosts hq and shop.
const recordedExport = "testdata/bridges.json"

func TestBridgesOfARabbitMQExportRun(t *testing.T) {
	t.Parallel()
	export, err := os.ReadFile(recordedExport)
	check(t, err)
	wantExportToRun(t, export)
}

// testFreshExport sets up links in RabbitMQ, checks that they work there, and then that its export works in Millrace.
func testFreshExport(t *testing.T, r *brokertest.Site) {
	for _, vhost := range []string{"hq", "shop"} {
		r.AddVHost(t, vhost)
		logLinksOnFailure(t, r, vhost)
	}
	hq, shop := r.Connect(t, "hq"), r.Connect(t, "shop")
	hq.Must(hq.ExchangeDeclare("catalog", "topic", true, false, false, false, nil))
	bindToTopic(shop, "prices", "price.*")
	for _, c := range []*brokertest.Client{hq, shop} {
		c.Declare("sales", quorumQueue)
		c.Declare("returns", classicQueue)
		c.Declare("jobs", classicQueue)
	}
	r.SetParameter(t, "shovel", "shop", "sales", jsonObject{
		"src-uri": localURI("shop"), "src-queue": "sales", "src-predeclared": true, "src-prefetch-count": 100, "src-delete-after": "never",
		"dest-uri": []string{r.URL("hq")}, "dest-queue": "sales", "dest-queue-args": jsonObject{"x-queue-type": "quorum"},
		"dest-add-forward-headers": true, "ack-mode": "on-confirm", "reconnect-delay": 1,
	})
	r.SetParameter(t, "shovel", "shop", "returns", shovelBetween(
		shovelEnd{"amqp091", localURI("shop"), "returns"}, shovelEnd{"amqp10", remoteURI("amqp10", r.AMQP, "hq", ""), "returns"}))
	r.SetParameter(t, "federation-upstream", "shop", "hq", jsonObject{
		"uri": r.URL("hq"), "expires": 3_600_000, "prefetch-count": 500, "reconnect-delay": 1, "ack-mode": "on-confirm", "trust-user-id": false,
	})
	r.SetParameter(t, "federation-upstream-set", "shop", "catalogs", []jsonObject{{"upstream": "hq", "exchange": "catalog"}})
	r.Put(t, "/api/policies/shop/prices", jsonObject{"pattern": "^prices$", "apply-to": "exchanges", "definition": jsonObject{"federation-upstream-set": "catalogs"}})
	r.Put(t, "/api/policies/shop/jobs", jsonObject{"pattern": "^jobs$", "apply-to": "queues", "definition": jsonObject{"federation-upstream": "hq"}})
	useExportedLinks(t, hq, shop)

	var export json.RawMessage
	hq.Must(r.Request("GET", "/api/definitions", nil, &export))
	if *update {
		var indented bytes.Buffer
		hq.Must(json.Indent(&indented, export, "", "  "))
		hq.Must(os.WriteFile(recordedExport, append(indented.Bytes(), '\n'), 0o644))
	}
	wantExportToRun(t, export)
}

// wantExportToRun starts Millrace with an export in which only RabbitMQ's port is replaced, and then again without it.
func wantExportToRun(t *testing.T, export []byte) {
	brokertest.NeedsProcess(t)
	address, file := loopbackAddress(t), filepath.Join(t.TempDir(), "rabbit.json")
	check(t, os.WriteFile(file, regexp.MustCompile(`127\.0\.0\.1:\d+`).ReplaceAll(export, []byte(address)), 0o600))
	use := func(b *brokertest.Broker) {
		useExportedLinks(t, b.As("guest", "guest", "hq").Connect(t), b.As("guest", "guest", "shop").Connect(t))
	}
	b := brokertest.Start(t, t.TempDir(), "--listen", address, "--definitions", file)
	use(b)
	if log := b.Stderr.String(); strings.Contains(log, "skip") || strings.Contains(log, "guest:guest") {
		t.Errorf("the broker skipped a definition, or logged a password:\n%s", log)
	}
	use(b.Restart(t, "--listen", address))
}

// useExportedLinks sends messages over each of the four links.
func useExportedLinks(t *testing.T, hq, shop *brokertest.Client) {
	const count, size = 20, 16
	fillNumbered(shop, "", "sales", count, size)
	if last := wantEachOnce(hq, "sales", count, size); last.Headers["x-shovelled"] == nil {
		t.Errorf("the shovel added no header: %v", last.Headers)
	}
	fillNumbered(shop, "", "returns", count, size)
	wantEachOnce(hq, "returns", count, size)
	awaitRoute(hq, "catalog", "price.tea", shop, "prices")
	fillNumbered(hq, "catalog", "price.tea", count, size)
	wantOneHop(t, wantEachOnce(shop, "prices", count, size), "vhost", "hq")
	fillNumbered(hq, "", "jobs", count, size)
	wantOneHop(t, wantEachOnce(shop, "jobs", count, size), "queue", "jobs")
}
