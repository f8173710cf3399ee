//go:build linux

package packaging_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/lane"
)

// settingsInImage returns the settings that millrace would serve with in the image. It fails the test if any is refused or ignored.
func settingsInImage(t *testing.T, env []string, args ...string) map[string]string {
	t.Helper()
	cmd := exec.Command(brokertest.Binary(t), append(args, "--print-config", "--json")...)
	for _, line := range instructions(t, "container/Dockerfile") {
		if variables, ok := strings.CutPrefix(line, "ENV "); ok {
			cmd.Env = append(strings.Fields(variables), env...)
		}
	}
	var warnings strings.Builder
	cmd.Stderr = &warnings
	out, err := cmd.Output()
	// Warnings about files come from a RabbitMQ on this machine.
	unexpected := slices.ContainsFunc(slices.Collect(strings.Lines(warnings.String())), func(line string) bool { return !strings.Contains(line, "/rabbitmq") })
	if err != nil || unexpected {
		t.Fatalf("%v: %v\n%s", cmd, err, &warnings)
	}
	settings := make(map[string]string)
	for line := range strings.Lines(string(out)) {
		var setting struct{ Name, Value string }
		if err := json.Unmarshal([]byte(line), &setting); err != nil {
			t.Fatal(err)
		}
		settings[setting.Name] = setting.Value
	}
	return settings
}

func TestTheComposeClusterIsValid(t *testing.T) {
	lane.Nightly(t, "needs Docker Compose")
	compose, err := exec.LookPath("docker-compose")
	if err != nil {
		t.Skip("docker-compose is missing; conda-forge has it")
	}
	cmd := exec.Command(compose, "--file", "container/cluster.yaml", "config", "--format", "json")
	cmd.Env = append(os.Environ(), "MILLRACE_DEFAULT_PASS=secret", "CLUSTER_SECRET=secret")
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("docker-compose config: %v\n%s", err, out)
	}
	var file struct {
		Services map[string]struct {
			Hostname    string
			Environment map[string]string
			Secrets     []struct{ Source string }
			Volumes     []struct{ Source, Target string }
		}
	}
	if err := json.Unmarshal(out, &file); err != nil || len(file.Services) != 3 {
		t.Fatalf("%d services, %v", len(file.Services), err)
	}
	peers := strings.Join(slices.Sorted(maps.Keys(file.Services)), ":5680,") + ":5680"
	for name, service := range file.Services {
		var env []string
		for variable, value := range service.Environment {
			env = append(env, variable+"="+value)
		}
		settings := settingsInImage(t, env, "serve", "--node-name", service.Hostname)
		if settings["cluster-peers"] != peers || service.Hostname != name {
			t.Errorf("%s has the host name %s and the peers %s, want %s", name, service.Hostname, settings["cluster-peers"], peers)
		}
		if file := "/run/secrets/" + service.Secrets[0].Source; settings["cluster-secret-file"] != file {
			t.Errorf("%s does not read its secret from %s", name, file)
		}
		if volume := service.Volumes[0]; volume.Source != name || volume.Target != settings["data"] {
			t.Errorf("%s has no volume of its own for its data: %+v", name, volume)
		}
	}
}

// manifest is a Kubernetes object, or a part of one.
type manifest struct{ value any }

// at follows field names and list positions, separated by dots.
func (m manifest) at(path string) manifest {
	for step := range strings.SplitSeq(path, ".") {
		if i, err := strconv.Atoi(step); err == nil {
			m = m.items()[i]
		} else {
			fields, _ := m.value.(map[string]any)
			m = manifest{fields[step]}
		}
	}
	return m
}

func (m manifest) items() (items []manifest) {
	list, _ := m.value.([]any)
	for _, item := range list {
		items = append(items, manifest{item})
	}
	return items
}

func (m manifest) text(path string) string { return fmt.Sprint(m.at(path).value) }

// readManifests returns the objects of a file, by KIND/NAME.
func readManifests(t *testing.T, name string) map[string]manifest {
	file, err := os.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	objects := make(map[string]manifest)
	for decoder := yaml.NewDecoder(file); ; {
		var m manifest
		if err := decoder.Decode(&m.value); errors.Is(err, io.EOF) {
			return objects
		} else if err != nil {
			t.Fatal(err)
		}
		objects[m.text("kind")+"/"+m.text("metadata.name")] = m
	}
}

func TestTheStatefulSetFitsTheProgram(t *testing.T) {
	brokertest.SkipIfShort(t)
	objects := readManifests(t, "kubernetes/millrace.yaml")
	set := objects["StatefulSet/millrace"].at("spec")
	headless, container := objects["Service/"+set.text("serviceName")], set.at("template.spec.containers.0")
	want := func(what, got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("%s is %s, want %s", what, got, want)
		}
	}

	var peers []string
	var settings map[string]string
	for i := range set.at("replicas").value.(int) {
		pod := fmt.Sprint("millrace-", i)
		peers = append(peers, fmt.Sprintf("%s=%s.%s:5680", pod, pod, set.text("serviceName")))
		var args []string
		for _, arg := range container.at("args").items() {
			args = append(args, strings.ReplaceAll(arg.value.(string), "$("+container.text("env.0.name")+")", pod))
		}
		settings = settingsInImage(t, []string{container.text("env.1.name") + "=secret"}, args...)
		want("--node-name", settings["node-name"], pod)
	}
	want("--cluster-peers", settings["cluster-peers"], strings.Join(peers, ","))
	want("--data", settings["data"], container.text("volumeMounts.0.mountPath"))
	want("--cluster-secret-file", settings["cluster-secret-file"],
		path.Join(container.text("volumeMounts.1.mountPath"), set.text("template.spec.volumes.0.secret.items.0.path")))

	flagOf := map[string]string{"amqp": "listen", "mqtt": "mqtt", "http": "http", "metrics": "metrics", "cluster": "cluster-listen"}
	for _, port := range container.at("ports").items() {
		flag := flagOf[port.text("name")]
		want("--"+flag, settings[flag], "0.0.0.0:"+port.text("containerPort"))
	}
	labels := set.text("template.metadata.labels")
	for _, service := range []manifest{objects["Service/millrace"], headless} {
		want("a service's selector", service.text("spec.selector"), labels)
		for _, port := range service.at("spec.ports").items() {
			want("the port behind "+port.text("name"), settings[flagOf[port.text("targetPort")]], "0.0.0.0:"+port.text("port"))
		}
	}
	want("the budget's selector", objects["PodDisruptionBudget/millrace"].text("spec.selector.matchLabels"), labels)

	// Without these two, no pod would ever become ready.
	want("podManagementPolicy", set.text("podManagementPolicy"), "Parallel")
	want("publishNotReadyAddresses", headless.text("spec.publishNotReadyAddresses"), "true")
}

// The script uses the standard ports, so it gets a network of its own.
func TestTheLocalClusterSurvivesAKilledNode(t *testing.T) {
	t.Run("Linux", func(t *testing.T) { killNodeOfLocalCluster(t, "linux-gnu", "127.0.0.2:5672") })
	t.Run("macOS", func(t *testing.T) { killNodeOfLocalCluster(t, "darwin24", "127.0.0.1:5673") })
}

func killNodeOfLocalCluster(t *testing.T, system, addressOfB string) {
	brokertest.SkipIfShort(t)
	if out, err := exec.Command("unshare", "--map-root-user", "--net", "ip", "link", "set", "lo", "up").CombinedOutput(); err != nil {
		lane.Unsupported(t, "cannot make a network namespace: %v: %s", err, out)
	}
	folder := t.TempDir()
	var printed brokertest.LockedBuffer
	cmd := exec.Command("unshare", "--map-root-user", "--net", "sh", "-c", `ip link set lo up && exec "$@"`, "sh",
		"env", "OSTYPE="+system, "./local-cluster", brokertest.Binary(t), folder, "--cluster-election-timeout", "1s")
	cmd.Stdout, cmd.Stderr = &printed, &printed
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait() // its exit code is that of its last command
		left, _ := filepath.Glob(filepath.Join(folder, "[bc]", "control.sock"))
		if t.Failed() || len(left) > 0 || !strings.Contains(printed.String(), "The cluster has stopped") {
			t.Errorf("sockets left: %v; the script printed:\n%s", left, printed.String())
		}
	})
	await := func(text string) {
		eventually(t, text, func() bool { return strings.Contains(printed.String(), text) })
	}
	await("b  amqp://guest:guest@" + addressOfB)
	await("Try this")
	text, _ := os.ReadFile(filepath.Join(folder, "a.pid"))
	pid, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err == nil {
		err = syscall.Kill(pid, syscall.SIGKILL)
	}
	if err != nil {
		t.Fatal(err)
	}
	await("Node a has ended")
	eventually(t, "a declaration without node a", func() bool {
		return brokertest.Run(t, "queue", "declare", "orders", "--data", filepath.Join(folder, "b")).Code == 0
	})
}
