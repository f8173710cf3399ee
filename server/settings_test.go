package server_test

import (
	"context"
	"crypto/tls"
	"crypto/x509/pkix"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

// getAs returns the status, the Location header and the body of a response, separated by spaces. It follows no redirect.
func getAs(user, password, address string) string {
	client := apitest.At(address).WithoutRedirects()
	if user != "" {
		client = client.As(user, password)
	}
	got, err := client.Try(context.Background(), http.MethodGet, "", nil)
	if err != nil {
		return err.Error()
	}
	return fmt.Sprint(got.StatusCode, " ", got.Header.Get("Location"), " ", got.Text)
}

// checkPages requests paths as guest. Each answer must have its status and contain its text.
func checkPages(base string, pages ...[3]string) error {
	for _, page := range pages {
		if got := getAs("guest", "guest", base+page[0]); !strings.HasPrefix(got, page[1]) || !strings.Contains(got, page[2]) {
			return fmt.Errorf("GET %s: %.300q, want status %s and %q", page[0], got, page[1], page[2])
		}
	}
	return nil
}

func wantPages(t *testing.T, base string, pages ...[3]string) {
	t.Helper()
	if err := checkPages(base, pages...); err != nil {
		t.Error(err)
	}
}

var prefixedPages = [][3]string{
	{"/a/mq/", "200", `id="console"`},
	{"/a/mq/icon.svg", "200", "<svg"},
	{"/a/mq/api/exchanges/%2F/amq.topic", "200", `"topic"`},
	{"/a/mq/api/index.html", "200", `href="/a/mq/api/openapi.json"`},
	{"/a/mq/metrics", "200", "rabbitmq_build_info"},
	{"/a/mq/health/live", "200", "ok"},
	{"/health/live", "200", "ok"},
	{"/", "302", " /a/mq/ "},
	{"/a/mq", "302", " /a/mq/ "},
	{"/a/mqapi/overview", "404", "/a/mq/api/"},
	{"/api/overview", "404", "/a/mq/api/"},
}

func TestTheAPIAndTheConsoleWorkBelowAPrefix(t *testing.T) {
	t.Parallel()
	base := "http://" + rig.Start(t, rig.Options{Config: server.Config{HTTPPathPrefix: "a/mq/"}}).HTTPAddr().String()
	wantPages(t, base, prefixedPages...)
	response := apitest.Do(t, "POST", base+"/a/mq/api/session", url.Values{"username": {"guest"}, "password": {"guest"}})
	if cookies := response.Cookies(); len(cookies) != 1 || cookies[0].Path != "/a/mq/" {
		t.Errorf("cookies: %v", cookies)
	}
}

func TestAFollowerRelaysRequestsBelowAPrefixAndAFolderOfDefinitions(t *testing.T) {
	t.Parallel()
	all := rig.Start(t, rig.Options{Nodes: 3, Config: server.Config{HTTPPathPrefix: "/a/mq", Definitions: definitionsFolder(t)}}).Cluster
	all.InOneTerm(t, func(_, follower *rig.Server) error {
		if err := follower.ReloadDefinitions(); err != nil {
			return err
		}
		return checkPages("http://"+follower.HTTPAddr().String(), append(prefixedPages, [3]string{"/a/mq/api/queues/%2F/orders", "200", "quorum"})...)
	})
}

// definitionsFolder is laid out like a mounted ConfigMap. Its files define ann and the queue twice.
func definitionsFolder(t *testing.T) string {
	t.Helper()
	folder := t.TempDir()
	rig.Must(t, os.Mkdir(filepath.Join(folder, "..data"), 0o700))
	for name, text := range map[string]string{
		"1.json": `{"vhosts": [{"name": "/"}], "users": [{"name": "ann", "password": "old", "tags": "management"}],
			"queues": [{"vhost": "/", "name": "orders", "durable": true, "arguments": {"x-queue-type": "quorum"}}]}`,
		"2-users": `{"users": [{"name": "ann", "password": "new", "tags": "management"}, {"name": "guest", "password": "guest", "tags": "administrator"}],
			"permissions": [{"user": "guest", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}],
			"queues": [{"vhost": "/", "name": "orders", "durable": true}]}`,
		"README": "Our definitions.",
	} {
		rig.Must(t, os.WriteFile(filepath.Join(folder, "..data", name), []byte(text), 0o600))
		rig.Must(t, os.Symlink(filepath.Join("..data", name), filepath.Join(folder, name)))
	}
	return folder
}

func TestAFolderOfDefinitionsAppliesInOrder(t *testing.T) {
	t.Parallel()
	folder := definitionsFolder(t)
	s := rig.Start(t, rig.Options{Config: server.Config{Definitions: folder}})
	base := "http://" + s.HTTPAddr().String()
	wantPages(t, base, [3]string{"/api/queues/%2F/orders", "200", `"type":"quorum"`})
	if got := getAs("ann", "new", base+"/api/whoami"); !strings.HasPrefix(got, "200") {
		t.Errorf("the later password: %s", got)
	}
	rig.Must(t, os.WriteFile(filepath.Join(folder, "3.json"), []byte("{\n,"), 0o600))
	if err := s.ReloadDefinitions(); !strings.Contains(fmt.Sprint(err), "3.json:2") {
		t.Errorf("a broken file: %v", err)
	}
}

func TestTheDefaultQueueTypeAppliesOnlyToNewQueues(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	var declared [][3]string
	for i, queueType := range []string{"classic", "quorum", "classic"} {
		s := rig.Start(t, rig.Options{Config: server.Config{Data: data, DefaultQueueType: queueType}})
		conn, ch := s.Connect()
		if _, err := ch.QueueDeclare(fmt.Sprint("q", i), true, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
		if _, err := ch.QueueDeclare("q0", true, false, false, false, nil); err != nil {
			t.Errorf("redeclaring a classic queue with the default %s: %v", queueType, err)
		}
		conn.Close()
		declared = append(declared, [3]string{fmt.Sprint("/api/queues/%2F/q", i), "200", `"type":"` + queueType + `"`})
		wantPages(t, "http://"+s.HTTPAddr().String(), append(declared, [3]string{"/api/vhosts/%2F", "200", `"default_queue_type":"` + queueType + `"`})...)
		s.Stop()
	}
}

func TestMetricsCanBePerObjectAndNeedALogin(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, rig.Options{Config: server.Config{MetricsListen: rig.AnyPort, MetricsPerObject: true, MetricsLogin: true}})
	base := "http://" + s.MetricsAddr().String()
	s.Connect()
	wantPages(t, base, [3]string{"/metrics", "200", `{channel="`}, [3]string{"/api/overview", "404", ""})
	if got := getAs("", "", base+"/metrics"); !strings.HasPrefix(got, "401") {
		t.Errorf("without a login: %.100s", got)
	}
}

func TestHeartbeatsAndPasswordLoginsCanBeDisabled(t *testing.T) {
	t.Parallel()
	conn, err := amqp091.DialConfig("amqp://"+rig.Start(t, rig.Options{Config: server.Config{NoHeartbeat: true}}).Addr().String()+"?heartbeat=0", amqp091.Config{})
	rig.Must(t, err)
	defer conn.Close()
	if conn.Config.Heartbeat != 0 {
		t.Errorf("heartbeat %v", conn.Config.Heartbeat)
	}
	if conn, err := amqp091.Dial("amqp://" + rig.Start(t, rig.Options{Config: server.Config{Mechanisms: []string{"EXTERNAL"}}}).Addr().String()); err == nil {
		conn.Close()
		t.Error("PLAIN was accepted")
	}
}

func TestHTTPSCanHaveItsOwnCertificatesAndRules(t *testing.T) {
	t.Parallel()
	amqpCA, httpsCA := brokertest.NewAuthority(t), brokertest.NewAuthority(t)
	cfg := server.Config{TLSListen: rig.AnyPort, HTTPSListen: rig.AnyPort}
	cfg.TLS.CertificateFile, cfg.TLS.KeyFile = amqpCA.ServerFiles(t)
	cfg.HTTPS.CertificateFile, cfg.HTTPS.KeyFile = httpsCA.ServerFiles(t)
	cfg.HTTPS.AuthorityFile, cfg.HTTPS.Verify, cfg.HTTPS.MinVersion = httpsCA.Write(t, "ca.pem", "CERTIFICATE", httpsCA.Certificate.Raw), server.VerifyRequire, "1.3"
	s := rig.Start(t, rig.Options{Config: cfg})
	admits := func(config *tls.Config) bool {
		client := apitest.At("https://" + s.Listeners()["https"][0].String())
		client.HTTP.Transport = &http.Transport{TLSClientConfig: config, DisableKeepAlives: true}
		_, err := client.Try(t.Context(), "GET", "/health/live", nil)
		return err == nil
	}
	ann := httpsCA.ClientConfig(t, &pkix.Name{CommonName: "ann"})
	old := ann.Clone()
	old.MaxVersion = tls.VersionTLS12
	if with, without, outdated := admits(ann), admits(httpsCA.ClientConfig(t, nil)), admits(old); !with || without || outdated {
		t.Errorf("admitted with a certificate: %v, without: %v, with TLS 1.2: %v", with, without, outdated)
	}
	conn, err := amqp091.DialTLS("amqps://"+s.TLSAddr().String(), amqpCA.ClientConfig(t, nil))
	rig.Must(t, err)
	conn.Close()
}
