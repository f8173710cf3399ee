//go:build linux

package packaging_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/lane"
)

// image is what a Dockerfile makes, played without a Docker engine: its RUN and COPY steps are done in a copy of this machine,
// which stands for the first base image, and the program starts in the folder that they fill, as the user and with the variables
// that the file says. Base images are not fetched, and there are no layers, volumes and published ports.
type image struct {
	m       *machine
	root    string // of the present stage, in the machine
	folder  string // WORKDIR
	env     []string
	user    string
	command []string // ENTRYPOINT and CMD
	health  []string
}

// instructions returns the lines of a Dockerfile or a unit, without comments and with continued lines joined.
func instructions(t testing.TB, name string) (lines []string) {
	t.Helper()
	joined := ""
	for line := range strings.Lines(string(readFile(t, name))) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		before, goesOn := strings.CutSuffix(line, "\\")
		if joined += before; !goesOn {
			lines = append(lines, joined)
			joined = ""
		}
	}
	return lines
}

// flags takes the flags off an instruction.
func flags(rest string) (found map[string]string, others string) {
	found = map[string]string{}
	for strings.HasPrefix(rest, "--") {
		flag, after, _ := strings.Cut(rest, " ")
		name, value, _ := strings.Cut(flag, "=")
		found[name], rest = value, strings.TrimSpace(after)
	}
	return found, rest
}

func (i *image) play(instruction string) {
	t := i.m.t
	t.Helper()
	word, rest, _ := strings.Cut(instruction, " ")
	given, rest := flags(strings.TrimSpace(rest))
	switch word {
	case "FROM":
		if i.root = "/"; strings.HasPrefix(rest, "scratch") {
			i.root, i.folder = "/image", "/"
			i.m.run("mkdir", i.root)
		}
	case "WORKDIR":
		i.folder = rest
		i.m.run("mkdir", "-p", path.Join(i.root, rest))
	case "COPY":
		from, to, _ := strings.Cut(rest, " ")
		if given["--from"] == "" {
			i.copyRepository(path.Join(i.root, i.folder, to))
			return
		}
		to = path.Join(i.root, to)
		i.m.run("mkdir", "-p", path.Dir(to))
		i.m.run("cp", "-aT", from, to)
		if owner := given["--chown"]; owner != "" {
			i.m.run("chown", "-R", owner, to)
		}
	case "RUN":
		if _, packages, ok := strings.Cut(rest, "apt-get install -y "); ok { // the machine has no network
			if _, err := i.m.try("dpkg", strings.Fields("--status "+packages)...); err != nil {
				t.Skipf("the image needs Debian's packages %s", packages)
			}
			return
		}
		i.m.run("sh", "-euc", "cd "+i.folder+"; export PATH=$PATH:/usr/local/go/bin HOME=/root GOPROXY=off GOFLAGS=-mod=mod; "+rest)
	case "ENV":
		i.env = strings.Fields(rest)
	case "USER":
		i.user = rest
	case "HEALTHCHECK":
		i.health = exec1(t, strings.TrimPrefix(rest, "CMD "))
	case "ENTRYPOINT", "CMD":
		i.command = append(i.command, exec1(t, rest)...)
	case "ARG", "VOLUME", "EXPOSE":
	default:
		t.Fatalf("the test does not know %s", word)
	}
}

// exec1 reads a command that is written as a JSON array.
func exec1(t testing.TB, text string) (command []string) {
	t.Helper()
	if err := json.Unmarshal([]byte(text), &command); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return command
}

// copyRepository copies what git knows of it.
func (i *image) copyRepository(to string) {
	i.m.t.Helper()
	out, err := exec.Command("sh", "-euc", `cd ../..; git ls-files -z --cached --others --exclude-standard | tar -c --null --files-from=- | tar -x -C "$0"`,
		i.m.path(to)).CombinedOutput()
	if err != nil {
		i.m.t.Fatalf("copy of the repository: %v\n%s", err, out)
	}
}

// inside is how a command runs in the image.
func (i *image) inside(command []string) []string {
	args := append([]string{"env", "-i"}, i.env...)
	return append(append(args, "/usr/sbin/chroot", "--userspec="+i.user, i.root), command...)
}

// start runs a command with more variables as the unit "image", and waits until the health check passes.
func (i *image) start(command []string, variables ...string) {
	started := *i
	started.env = slices.Concat(i.env, variables)
	i.m.run("systemd-run", append([]string{"--unit=image", "--"}, started.inside(command)...)...)
	i.m.eventually("a healthy broker", func() bool {
		_, err := i.m.try("env", i.inside(i.health)...)
		return err == nil
	})
}

func TestTheImageServesAndStopsCleanly(t *testing.T) {
	// The machine can read Go's build cache but cannot add to it. The Dockerfile compiles as a release does, so after
	// this call it only has to link.
	release(t)
	i := &image{m: startMachine(t)}
	for _, line := range instructions(t, "container/Dockerfile") {
		i.play(line)
	}
	i.m.run("grep", "-q", "github.com/spf13/cobra", i.root+"/usr/share/doc/millrace/LICENSES")
	i.m.run("mkdir", "-p", i.root+"/proc")
	i.m.run("mount", "--bind", "/proc", i.root+"/proc")
	i.start(i.command, "MILLRACE_DEFAULT_USER=me", "MILLRACE_DEFAULT_PASS=secret")
	i.m.run("ip", "address", "add", "192.0.2.1/32", "dev", "lo") // clients come from outside of a container
	conn, err := amqp.DialConfig("amqp://me:secret@192.0.2.1:5672/", amqp.Config{Dial: i.m.dial})
	if err != nil {
		t.Fatalf("%v\n%s", err, i.m.run("journalctl", "--unit=image", "--output=cat"))
	}
	wantMessageCarried(t, conn)
	if owner := i.m.run("stat", "--format=%u", i.root+"/var/lib/millrace/log"); owner != "10001" {
		t.Errorf("the log belongs to user %s", owner)
	}
	i.m.run("systemctl", "stop", "image") // by SIGTERM
	if said := i.m.run("journalctl", "--unit=image", "--output=cat"); !strings.Contains(said, "msg=stopped") {
		t.Errorf("the broker did not stop cleanly:\n%s", said)
	}

	i.m.run("chroot", i.root, "millrace", "backup", "/copy", "--data", "/var/lib/millrace")
	i.m.run("chroot", i.root, "millrace", "restore", "/copy", "--data", "/volume")
	if others := i.m.run("find", i.root+"/volume", i.root+"/var/lib/millrace", i.root+"/var/lib/millrace-backup", "!", "-uid", "10001"); others != "" {
		t.Errorf("after a backup and a restore by root, the image's user does not own:\n%s", others)
	}
	i.wantStandIn()
}

func TestTheDockerfileIsValid(t *testing.T) {
	lane.Nightly(t, "needs a linter of Dockerfiles")
	linter, err := exec.LookPath("dockerfile-utils")
	if err != nil {
		t.Skip("dockerfile-utils is missing; npm has it")
	}
	if out, err := exec.Command(linter, "lint", "container/Dockerfile").CombinedOutput(); err != nil || len(out) > 0 {
		t.Errorf("dockerfile-utils lint: %v\n%s", err, out)
	}
}

// Compose reads the file, and what it mounts must be there.
func TestTheComposeFileIsValid(t *testing.T) {
	lane.Nightly(t, "needs Docker Compose")
	compose, err := exec.LookPath("docker-compose")
	if err != nil {
		t.Skip("docker-compose is missing; conda-forge has it")
	}
	cmd := exec.Command(compose, "--file", "container/compose.yaml", "config", "--format", "json")
	cmd.Env = append(os.Environ(), "MILLRACE_DEFAULT_PASS=secret")
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("docker-compose config: %v\n%s", err, out)
	}
	var file struct {
		Services map[string]struct {
			Volumes []struct{ Type, Source string }
		}
	}
	if err := json.Unmarshal(out, &file); err != nil {
		t.Fatal(err)
	}
	mounted := 0
	for name, service := range file.Services {
		for _, volume := range service.Volumes {
			if volume.Type != "bind" {
				continue
			}
			mounted++
			if _, err := os.Stat(volume.Source); err != nil {
				t.Errorf("%s mounts what is not there: %v", name, err)
			}
		}
	}
	if mounted == 0 {
		t.Error(fmt.Sprint("nothing is mounted from ", filepath.Base(compose)))
	}
}
