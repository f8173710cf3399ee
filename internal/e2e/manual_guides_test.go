package e2e_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
)

const (
	publishOrder = "millrace queue declare orders; millrace queue publish orders order-4711"
	browseOrders = "millrace queue browse orders"
)

func TestGuideChangesASetting(t *testing.T) {
	t.Parallel()
	m, next := newReaderMachine(t), guideExamples(t, "operations.md")
	m.configure(next())
	m.run(next(), "20GiB")
}

func TestGuideScrapesAQueueAndProbes(t *testing.T) {
	t.Parallel()
	needsProgram(t, "curl")
	m, next := newReaderMachine(t), guideExamples(t, "monitoring.md")
	m.serve("millrace serve --metrics " + m.reserve("127.0.0.1:15692"))
	m.run(publishOrder, "")
	m.run(next(), `queue="orders"`)
	m.run(next(), "")
}

func TestGuideReplacesGuestAndSetsUpTLS(t *testing.T) {
	t.Parallel()
	needsProgram(t, "openssl")
	m, next := newReaderMachine(t), guideExamples(t, "security.md")
	byName := strings.NewReplacer("127.0.0.1", "localhost").Replace
	address := byName(m.reserve("0.0.0.0:5671"))
	m.swap("localhost:15671", byName(m.reserve("0.0.0.0:15671")))
	m.serve("millrace serve")
	m.run(next(), "")
	m.stop()

	m.run(next(), "")
	config := amqp.Config{TLSClientConfig: &tls.Config{RootCAs: x509.NewCertPool()}}
	if ca, err := os.ReadFile(filepath.Join(m.dir, "ca.pem")); !config.TLSClientConfig.RootCAs.AppendCertsFromPEM(ca) {
		t.Fatalf("no CA certificate: %v", err)
	}
	wantLogin := func(credentials string, want bool) {
		t.Helper()
		conn, err := amqp.DialConfig("amqps://"+credentials+address, config)
		if err == nil {
			conn.Close()
		}
		if (err == nil) != want {
			t.Errorf("login with %q: error %v, want success %t", credentials, err, want)
		}
	}
	m.serve(next())
	m.run(next(), "messages")
	wantLogin("ann:secret@", true)
	wantLogin("guest:guest@", false)
	m.stop()

	m.serve(next())
	wantLogin("ann:secret@", false)
	ann, err := tls.LoadX509KeyPair(filepath.Join(m.dir, "ann.pem"), filepath.Join(m.dir, "ann.key"))
	check(t, err)
	config.TLSClientConfig.Certificates, config.SASL = []tls.Certificate{ann}, []amqp.Authentication{&amqp.ExternalAuth{}}
	wantLogin("", true)
}

func TestGuideBacksUpAndRestores(t *testing.T) {
	t.Parallel()
	needsProgram(t, "openssl")
	m, next := newReaderMachine(t), guideExamples(t, "backup.md")
	m.swap("s3://backups/prod", "bucket", "2026-12-22", time.Now().Format(time.DateOnly))
	m.serve("millrace serve --default-user ann --default-pass secret --http " + m.reserve("mq-1:15672"))
	m.run(publishOrder, "")
	m.run(next(), "")
	m.run(next(), "")
	m.run("millrace queue delete orders", "")
	m.stop()
	m.run(next(), "millrace-data.before-")

	m.run(next(), "")
	m.serve(next())
	m.await(next(), "")
	m.swap("2026-12-28 09:30:00", time.Now().Format(time.RFC3339Nano))
	m.run("millrace queue get orders --remove", "order-4711")
	m.stop()
	m.run(next(), "")
	m.env = []string{"MILLRACE_DATA=restored"}
	m.serve("millrace serve --backup-to s3://backups/prod --backup-key-file backup.key")
	m.run(browseOrders, "order-4711")
	m.await("millrace status", "up to date")
	m.swap("8c1f0a6e2b7d4935", "$(cat restored/backup-line) --force")
	m.run(next(), "has taken over")
	m.env = nil
	m.run(next(), "Found 1 message")
}

func TestGuideFormsRecoversAndShardsACluster(t *testing.T) {
	t.Parallel()
	a, b, c := newReaderMachine(t), newReaderMachine(t), newReaderMachine(t)
	nodes, next := []*readerMachine{a, b, c}, guideExamples(t, "cluster.md")
	for i, n := range nodes {
		name, address := fmt.Sprint("mq-", i+1), n.reserve("0.0.0.0:5680")
		n.env = []string{"MILLRACE_NODE_NAME=" + name, "MILLRACE_LISTEN=", "MILLRACE_HTTP="}
		n.reserve("0.0.0.0:5672")
		n.reserve("0.0.0.0:15672")
		for _, peer := range nodes {
			peer.swap(name+":5680", name+"="+address)
		}
	}
	a.run(next(), "")
	a.run(fmt.Sprintf("cp cluster.secret %q; cp cluster.secret %q", b.dir, c.dir), "")
	settings, serve, status := next(), next(), next()
	for _, n := range nodes {
		n.configure(settings)
		n.launch(serve)
	}
	a.await(status, "1 node may fail")
	b.await("millrace user ls | grep ann || millrace user add ann", "")
	b.await(publishOrder, "")
	c.await(next(), "")
	a.await("millrace log search order-4711", "body: order-4711") // the survivor has everything

	for _, n := range nodes {
		n.broker.Kill()
	}
	b.run("rm -r millrace-data", "")
	c.run("rm -r millrace-data", "")
	a.run(guideExamples(t, "troubleshooting.md")(), "")
	for _, n := range nodes {
		n.launch(serve)
	}

	groups := next()
	for _, n := range nodes {
		n.await(status, "1 node may fail")
		n.configure(groups)
		n.stop()
		n.serve(serve)
	}
	a.await(status, "GROUP")
	a.await(next(), "")
	b.await(status, "orders-3")
	c.await(browseOrders, "order-4711")
}

func TestGuideSendsAFile(t *testing.T) {
	t.Parallel()
	m, next := newReaderMachine(t), guideExamples(t, "files.md")
	m.serve("millrace serve")
	m.run(next(), "received report.txt")
	m.run(next(), "")
}

func TestGuideErasesAMessage(t *testing.T) {
	t.Parallel()
	m, next := newReaderMachine(t), guideExamples(t, "erase.md")
	const filesWithKey = "echo files: $(grep -rlaF sk_live_51Hx millrace-data | wc -l)"
	m.serve("millrace serve")
	m.run(publishOrder+"; millrace queue publish orders 'key sk_live_51Hx'", "")
	m.run(next(), "1 message to erase")
	m.run(filesWithKey, "files: 1")
	m.run(next(), "Erased 1 message. No node has their bytes.")
	m.run(filesWithKey, "files: 0")
	m.run(next(), "No node has the bytes")
	m.stop()
	m.serve(next())
	m.run(browseOrders, "order-4711")
}

func TestGuideKeepsAStreamLargerThanTheDisk(t *testing.T) {
	t.Parallel()
	m, next := newReaderMachine(t), guideExamples(t, "cold-streams.md")
	m.swap("s3://acme-backups/millrace", "bucket", "10000000000", "100000")
	m.serve(next())
	m.run(next(), "")
	m.run(`millrace queue declare events --type stream
		for i in 1 2 3 4 5 6 7 8; do millrace queue publish events "event-$i $(head -c 60000 /dev/urandom | base64 -w 0)"; done`, "")
	m.await("millrace log cat --json | grep -c to_cold | sed 's/^[1-9].*/moved/'", "moved")
	m.run("ls bucket/cold", "0")
	m.run(next(), "event-1 ")
}
