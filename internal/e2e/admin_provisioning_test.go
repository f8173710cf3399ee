package e2e_test

import (
	"encoding/json"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/lane"
)

// provisioningStages create objects, change them and remove them.
var provisioningStages = []map[string]string{
	{"ensure": "present", "password": "first", "size": "5000000"},
	{"ensure": "present", "password": `pä"ss\n wörd`, "size": "7"},
	{"ensure": "absent", "password": "unused", "size": "7"},
}

// provisioned has the objects that both tools manage: a request, and a part of its answer while the object is present.
var provisioned = map[string]string{
	"GET vhosts/extra":                 `"name":"extra"`,
	"GET users/ann":                    `"tags":["monitoring"]`,
	"GET policies/shop/short":          `"definition":{"dead-letter-exchange":"a&b","max-length":SIZE},"name":"short","pattern":"^orders\\.","priority":1`,
	"GET parameters/shovel/shop/mover": `"dest-queue":"toSIZE"`,
}

// provision runs a tool twice in each stage. run reports whether the tool has changed anything. own has the objects that only this tool manages.
func provision(t *testing.T, own map[string]string, run func(env []string, stage map[string]string) (changed bool, output []byte)) (api string) {
	lane.Nightly(t, "needs Puppet and Ansible")
	b, api := startManaged(t)
	links := t.TempDir()
	for _, tool := range ctlTools {
		check(t, os.Symlink(brokertest.Binary(t), filepath.Join(links, tool)))
	}
	env := append(os.Environ(), "PATH="+links+":/usr/bin:/bin", "MILLRACE_DATA="+b.Dir, "HOME="+t.TempDir(), "LC_ALL=C.UTF-8")
	maps.Copy(own, provisioned)
	for _, stage := range provisioningStages {
		if changed, output := run(env, stage); !changed {
			t.Fatalf("%v: the first run changed nothing:\n%s", stage, output)
		}
		for request, part := range own {
			part = strings.ReplaceAll(part, "SIZE", stage["size"])
			if answer := answerTo(t, api, request); strings.Contains(answer, part) != (stage["ensure"] == "present") {
				t.Errorf("%v: %s => %s", stage, request, answer)
			}
		}
		login, err := json.Marshal(map[string]string{"name": "ann", "password": stage["password"]})
		check(t, err)
		if answer := answerTo(t, api, "POST auth/check "+string(login)); strings.HasPrefix(answer, "204") != (stage["ensure"] == "present") {
			t.Errorf("%v: ann's login: %s", stage, answer)
		}
		if changed, output := run(env, stage); changed {
			t.Errorf("%v: the second run changed something:\n%s", stage, output)
		}
	}
	return api
}

func TestPuppetProvisionsTheBroker(t *testing.T) {
	t.Parallel()
	dir, own := t.TempDir(), map[string]string{"GET permissions/shop/bob": `"configure":"^a\\.SIZE","read":".*","user":"bob","vhost":"shop","write":""`}
	site, err := os.ReadFile("testdata/provisioning/site.pp")
	check(t, err)
	api := provision(t, own, func(env []string, stage map[string]string) (bool, []byte) {
		manifest := string(site)
		for name, value := range stage {
			manifest = "$" + name + " = '" + strings.ReplaceAll(value, `\`, `\\`) + "'\n" + manifest
		}
		// Collecting facts is slow, and asks the metadata services of cloud providers.
		cmd := exec.CommandContext(t.Context(), "puppet", "apply", "--facts_terminus=memory", "--detailed-exitcodes", "--color=false", "--modulepath=/usr/share/puppet/modules",
			"--confdir="+dir, "--vardir="+dir, "--ssldir="+dir, "--logdir="+dir, "--rundir="+dir, "--publicdir="+dir, "--execute", manifest)
		cmd.Env = env
		output, err := cmd.CombinedOutput()
		const changed = 2
		if err != nil && cmd.ProcessState.ExitCode() != changed {
			t.Fatalf("%v: %v\n%s", stage, err, output)
		}
		return err != nil, output
	})
	if answer := answerTo(t, api, "GET vhost-limits/shop"); !strings.Contains(answer, `{"max-queues":7}`) {
		t.Errorf("limits: %s", answer)
	}
}

func TestAnsibleProvisionsTheBroker(t *testing.T) {
	t.Parallel()
	provision(t, map[string]string{
		"GET permissions/shop/ann":       `"configure":"^a\\.SIZE"`,
		"GET topic-permissions/shop/ann": `"exchange":"amq.topic","read":"b"`,
		"GET vhost-limits/shop":          `"max-queues":SIZE`,
		"GET user-limits/bob":            `{"max-channels":SIZE,"max-connections":5}`,
		"GET global-parameters/site":     `"value":"hall SIZE"`,
	}, func(env []string, stage map[string]string) (bool, []byte) {
		variables, err := json.Marshal(stage)
		check(t, err)
		cmd := exec.CommandContext(t.Context(), "/usr/bin/ansible-playbook", "--inventory=localhost,", "--connection=local", "--extra-vars", string(variables),
			"testdata/provisioning/playbook.yml")
		cmd.Env = append([]string{"ANSIBLE_PYTHON_INTERPRETER=/usr/bin/python3", "ANSIBLE_PIPELINING=1", "ANSIBLE_REMOTE_TMP=" + t.TempDir()}, env...)
		output, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %v\n%s", stage, err, output)
		}
		return !strings.Contains(string(output), " changed=0 "), output
	})
}
