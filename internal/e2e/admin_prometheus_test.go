package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

const monitoringFolder = "../../docs/monitoring"

// prometheus is a Prometheus server started by the test. It scrapes the brokers
// every second.
type prometheus struct {
	api string
}

// needsPrometheus skips the test if program is not installed. Debian ships it
// in the package prometheus.
func needsPrometheus(t *testing.T, program string) string {
	t.Helper()
	brokertest.NeedsProcess(t)
	path, err := exec.LookPath(program)
	if err != nil {
		t.Skip("not checked: " + program + " is not installed")
	}
	return path
}

// startPrometheus starts Prometheus with the documented alert rules, changed to
// fire immediately. The promtool tests cover their delays.
func startPrometheus(t *testing.T, targets ...string) *prometheus {
	t.Helper()
	path, dir := needsPrometheus(t, "prometheus"), t.TempDir()
	rules, err := os.ReadFile(filepath.Join(monitoringFolder, "alerts.yml"))
	check(t, err)
	config := "global: {scrape_interval: 1s, evaluation_interval: 1s}\nrule_files: [alerts.yml]\nscrape_configs:\n" +
		"  - job_name: millrace\n    static_configs: [{targets: ['" + strings.Join(targets, "', '") + "']}]\n"
	for name, text := range map[string]string{
		"prometheus.yml": config, "alerts.yml": regexp.MustCompile(`(?m)^ +for: .*\n`).ReplaceAllString(string(rules), ""),
	} {
		check(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	p := &prometheus{}
	address := fmt.Sprint("127.0.0.1:", brokertest.FreePort(t))
	p.api = "http://" + address + "/api/v1/"
	cmd := exec.Command(path, "--config.file", filepath.Join(dir, "prometheus.yml"), "--storage.tsdb.path", filepath.Join(dir, "data"),
		"--web.listen-address", address, "--log.level", "warn")
	brokertest.StartProcess(t, cmd)
	brokertest.Eventually(t, "Prometheus", func() bool { _, err := p.query("1"); return err == nil })
	return p
}

// query returns the labels of each series that matches expression.
func (p *prometheus) query(expression string) (series []map[string]string, err error) {
	response, err := apitest.At(p.api).Try(context.Background(), "GET", "query?query="+url.QueryEscape(expression), nil)
	if err != nil {
		return nil, err
	}
	var answer struct {
		Status, Error string
		Data          struct {
			ResultType string
			Result     json.RawMessage
		}
	}
	if err := json.Unmarshal([]byte(response.Text), &answer); err != nil {
		return nil, err
	}
	if answer.Status != "success" {
		return nil, errors.New(answer.Error)
	}
	if answer.Data.ResultType != "vector" {
		return nil, nil
	}
	var result []struct{ Metric map[string]string }
	err = json.Unmarshal(answer.Data.Result, &result)
	for _, one := range result {
		series = append(series, one.Metric)
	}
	return series, err
}

// panelQueries returns a dashboard's queries by panel, as Grafana would send
// them.
func panelQueries(t *testing.T, name string) map[string]string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(monitoringFolder, name))
	check(t, err)
	var dashboard struct {
		Panels []struct {
			Type, Title string
			Targets     []struct{ Expr, RefID string }
		}
	}
	if err := json.Unmarshal(text, &dashboard); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	all := make(map[string]string)
	for _, panel := range dashboard.Panels {
		if panel.Type != "row" && len(panel.Targets) == 0 {
			t.Errorf("%s: panel %q asks for nothing", name, panel.Title)
		}
		for _, target := range panel.Targets {
			all[fmt.Sprintf("%s: %s, %s", name, panel.Title, target.RefID)] = strings.NewReplacer("$__rate_interval", "1m", "$instance", ".*").Replace(target.Expr)
		}
	}
	return all
}

// Every dashboard panel has data, and the alerts that can be provoked here
// fire. TestAlertsFireInTime covers all alerts.
func TestDashboardsAndAlertsWithPrometheus(t *testing.T) {
	t.Parallel()
	needsPrometheus(t, "prometheus")
	busyPort, poorPort := brokertest.FreePort(t), brokertest.FreePort(t)
	busyAddress, poorAddress := fmt.Sprint("127.0.0.1:", busyPort), fmt.Sprint("127.0.0.1:", poorPort)
	busy := brokertest.Start(t, t.TempDir(), "--metrics", busyAddress, "--backup-to", t.TempDir())
	poorFlags := []string{"--metrics", poorAddress, "--memory-limit", "1MiB", "--disk-free-limit", "1000TiB"}
	poor := brokertest.Start(t, t.TempDir(), poorFlags...)
	p := startPrometheus(t, busyAddress, poorAddress)

	ch := busy.Connect(t)
	ch.Declare("waiting", brokertest.QueueSpec{Durable: true})
	publish := func(key string, n int) {
		for range n {
			ch.Must(ch.PublishWithContext(t.Context(), "", key, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte("x")}))
		}
	}
	publish("waiting", 1000)

	missing := panelQueries(t, "overview.json")
	for panel, query := range panelQueries(t, "log.json") {
		missing[panel] = query
	}
	if len(missing) < 50 {
		t.Fatalf("%d queries: this test looks for the wrong thing", len(missing))
	}
	t.Cleanup(func() {
		for panel, query := range missing {
			t.Errorf("%s: no data for %s", panel, query)
		}
	})
	brokertest.Eventually(t, "data for every panel", func() bool {
		publish("waiting", 10)
		publish("nowhere", 1)
		for panel, query := range missing {
			series, err := p.query(query)
			if err != nil {
				delete(missing, panel)
				t.Errorf("%s: %s: %v", panel, query, err)
			} else if len(series) > 0 {
				delete(missing, panel)
			}
		}
		return len(missing) == 0
	})

	fires := func(address string, alerts ...string) {
		t.Helper()
		brokertest.Eventually(t, strings.Join(alerts, ", "), func() bool {
			publish("waiting", 10)
			publish("nowhere", 1)
			series, err := p.query(fmt.Sprintf(`ALERTS{alertstate="firing",instance=%q}`, address))
			check(t, err)
			return !slices.ContainsFunc(alerts, func(alert string) bool {
				return !slices.ContainsFunc(series, func(s map[string]string) bool { return s["alertname"] == alert })
			})
		})
	}
	fires(busyAddress, "MillraceQueueWithoutConsumers", "MillraceUnroutable")
	fires(poorAddress, "MillraceMemoryAlarm", "MillraceDiskAlarm", "MillraceDiskFills")
	seen := func(starts int) func() bool {
		return func() bool {
			series, err := p.query(fmt.Sprintf(`changes(process_start_time_seconds{instance=%q}[15m]) >= %d`, poorAddress, starts))
			return err == nil && len(series) > 0
		}
	}
	poor = poor.Restart(t, poorFlags...)
	brokertest.Eventually(t, "a restart", seen(1))
	poor = poor.Restart(t, poorFlags...)
	fires(poorAddress, "MillraceRestarts")
	if code := poor.Stop(); code != 0 {
		t.Errorf("exit code %d", code)
	}
	fires(poorAddress, "MillraceDown")
	if series, err := p.query(fmt.Sprintf(`ALERTS{alertname=~".*Alarm|MillraceDown|MillraceRestarts",instance=%q}`, busyAddress)); err != nil || len(series) > 0 {
		t.Errorf("the broker that is well has alerts: %v, %v", series, err)
	}
}

// The promtool tests fire each alert from synthetic data. They also check that
// it stays silent when the condition is absent or too brief.
func TestAlertsFireInTime(t *testing.T) {
	t.Parallel()
	brokertest.SkipIfShort(t)
	tool := needsPrometheus(t, "promtool")
	cmd := exec.Command(tool, "test", "rules", "alerts_test.yml")
	cmd.Dir = monitoringFolder
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v:\n%s", err, out)
	}
}

func TestEveryAlertHasATest(t *testing.T) {
	t.Parallel()
	rules, err := os.ReadFile(filepath.Join(monitoringFolder, "alerts.yml"))
	check(t, err)
	tests, err := os.ReadFile(filepath.Join(monitoringFolder, "alerts_test.yml"))
	check(t, err)
	alerts := regexp.MustCompile(`alert: (\w+)`).FindAllStringSubmatch(string(rules), -1)
	if len(alerts) < 10 {
		t.Fatalf("%d alerts: this test looks for the wrong thing", len(alerts))
	}
	for _, alert := range alerts {
		if !strings.Contains(string(tests), `{alertname="`+alert[1]+`"`) {
			t.Errorf("no test of promtool makes %s fire", alert[1])
		}
	}
}
