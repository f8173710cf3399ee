package e2e_test

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/operate"
)

// runEmulated runs one of Millrace's tools in this process, because a thousand processes would take too long.
func runEmulated(t *testing.T, tool string, args ...string) ctlResult {
	var stdout, stderr strings.Builder
	code := operate.RabbitMQ(t.Context(), tool, command.Streams{In: strings.NewReader(""), Out: &stdout, Err: &stderr}, args)
	return ctlResult{stdout.String(), stderr.String(), code}
}

func startMillraceForCtl(t *testing.T) *ctlTarget {
	b, api := startManaged(t)
	return &ctlTarget{
		url: b.URL, api: api, node: "millrace@localhost", process: b.Process,
		run: func(tool string, args []string) ctlResult {
			r := runEmulated(t, tool, append([]string{"--data", b.Dir}, args...)...)
			r.stdout, r.stderr = strings.ReplaceAll(r.stdout, b.Dir, "$DATA"), strings.ReplaceAll(r.stderr, b.Dir, "$DATA")
			return r
		},
	}
}

func startRabbitMQForCtl(t *testing.T, home string) *ctlTarget {
	r := brokertest.StartRabbitMQWith(t, home, "collect_statistics_interval = 500\n", "rabbitmq_shovel", "rabbitmq_shovel_management", "rabbitmq_federation_management")
	awaitManagement(t, r.API)
	node, vms := r.Nodes[0], make(map[string]*toolVM)
	return &ctlTarget{
		url: r.URL, api: r.API, node: node.Name, process: node.Process,
		run: func(tool string, args []string) ctlResult {
			if tool == "rabbitmqadmin" {
				return runRabbitmqadmin(t, r, args)
			}
			if vms[tool] == nil {
				vms[tool] = startToolVM(t, r, tool)
			}
			return vms[tool].call(t, args)
		},
	}
}

// rabbitmqadminCommand returns a command for version 1, which is part of the management plugin in home.
func rabbitmqadminCommand(t *testing.T, home, api string, args []string) *exec.Cmd {
	scripts, _ := filepath.Glob(filepath.Join(home, "plugins/rabbitmq_management-*/priv/www/cli/rabbitmqadmin"))
	if len(scripts) == 0 {
		t.Fatal("no rabbitmqadmin in", home)
	}
	return exec.Command("/usr/bin/python3", append([]string{"-W", "ignore", scripts[0], "--base-uri", api}, args...)...)
}

func runRabbitmqadmin(t *testing.T, r *brokertest.RabbitMQ, args []string) ctlResult {
	var stdout, stderr strings.Builder
	cmd := rabbitmqadminCommand(t, r.Home, r.API, args)
	cmd.Env, cmd.Stdout, cmd.Stderr = slices.Concat(os.Environ(), r.Nodes[0].Env), &stdout, &stderr
	if err := cmd.Run(); cmd.ProcessState == nil {
		t.Fatal(err)
	}
	return ctlResult{stdout.String(), stderr.String(), cmd.ProcessState.ExitCode()}
}

// toolVM is an Erlang VM that runs one of RabbitMQ's tools many times: see calls.escript.
type toolVM struct {
	stdin          io.Writer
	stdout, stderr *bufio.Reader
}

func startToolVM(t *testing.T, r *brokertest.RabbitMQ, tool string) *toolVM {
	source, err := os.ReadFile("testdata/rabbitmqctl/calls.escript")
	check(t, err)
	script := filepath.Join(t.TempDir(), tool)
	check(t, os.WriteFile(script, source, 0o600))
	cmd := exec.Command("sh", "-c", `ERL_FLAGS="-hidden $RABBITMQ_CTL_ERL_ARGS" exec escript "$@"`, "sh", script, filepath.Join(r.Home, "escript", tool))
	plugins := filepath.Join(r.Home, "plugins")
	cmd.Dir = r.Dir
	cmd.Env = slices.Concat(os.Environ(), r.Nodes[0].Env, []string{"LC_ALL=C.UTF-8", "RABBITMQ_HOME=" + r.Home, "ERL_LIBS=" + plugins, "RABBITMQ_PLUGINS_DIR=" + plugins})
	stdin, err := cmd.StdinPipe()
	check(t, err)
	stdout, err := cmd.StdoutPipe()
	check(t, err)
	stderr, err := cmd.StderrPipe()
	check(t, err)
	check(t, cmd.Start())
	t.Cleanup(func() {
		stdin.Close()
		check(t, cmd.Wait())
	})
	return &toolVM{stdin, bufio.NewReader(stdout), bufio.NewReader(stderr)}
}

func (vm *toolVM) call(t *testing.T, args []string) ctlResult {
	_, err := fmt.Fprintln(vm.stdin, strings.Join(args, "\t"))
	check(t, err)
	complaint := make(chan string, 1)
	go func() {
		text, _ := vm.stderr.ReadString(0) // if the VM has exited, the read of stdout fails too
		complaint <- strings.TrimSuffix(text, "\x00")
	}()
	stdout, err := vm.stdout.ReadString(0)
	if err != nil {
		t.Fatalf("%q: %v\n%s%s", args, err, stdout, <-complaint)
	}
	line, err := vm.stdout.ReadString('\n')
	check(t, err)
	code, err := strconv.Atoi(strings.TrimSpace(line))
	check(t, err)
	return ctlResult{strings.TrimSuffix(stdout, "\x00"), <-complaint, code}
}
