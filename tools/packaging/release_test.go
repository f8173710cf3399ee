//go:build linux

package packaging_test

import (
	"debug/elf"
	"debug/macho"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/lane"
)

// version is that of the release that is tested.
const version = "1.2.0-rc1"

// files are what tools/packaging/build makes for this machine.
type files struct{ dir, deb, tar string }

// folder is where they are; TestMain makes and removes it.
var folder string

func TestMain(m *testing.M) {
	os.Exit(func() int {
		var err error
		if folder, err = os.MkdirTemp("", "millrace-release-"); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer os.RemoveAll(folder)
		return brokertest.Main(m)
	}())
}

var buildOnce = sync.OnceValues(func() (files, error) { return build(folder) })

// build makes the packages for an architecture, or for this machine's.
func build(folder string, architecture ...string) (files, error) {
	cmd := exec.Command("./build", append([]string{"deb", "tar"}, architecture...)...)
	cmd.Env = append(os.Environ(), "VERSION="+version, "OUT="+folder, "DPKG_DEB_COMPRESSOR_TYPE=none") // which takes longer than all the rest
	if out, err := cmd.CombinedOutput(); err != nil {
		return files{}, fmt.Errorf("tools/packaging/build: %w\n%s", err, out)
	}
	deb, err := filepath.Glob(filepath.Join(folder, "*.deb"))
	tar, err2 := filepath.Glob(filepath.Join(folder, "*.tar.gz"))
	if err := errors.Join(err, err2); err != nil || len(deb) != 1 || len(tar) != 1 {
		return files{}, fmt.Errorf("tools/packaging/build made %q and %q: %w", deb, tar, err)
	}
	return files{folder, deb[0], tar[0]}, nil
}

func needsDpkg(t testing.TB) {
	t.Helper()
	brokertest.SkipIfShort(t)
	if _, err := exec.LookPath("dpkg-deb"); err != nil {
		t.Skip("dpkg-deb is missing")
	}
}

func release(t testing.TB) files {
	t.Helper()
	lane.Nightly(t, "builds the packages")
	needsDpkg(t)
	f, err := buildOnce()
	if err != nil {
		t.Fatal(err)
	}
	return f
}

func TestTheTarballHasAStrippedBrokerAndItsManual(t *testing.T) {
	f, dir := release(t), t.TempDir()
	run(t, "sh", "-euc", `cd "$0" && sha256sum --check SHA256SUMS`, f.dir)
	run(t, "tar", "-xzf", f.tar, "-C", dir, "--strip-components=1")
	binary := filepath.Join(dir, "millrace")
	if said := run(t, binary, "version"); said != "millrace "+version+"\n" {
		t.Errorf("the broker says %q", said)
	}
	wantStripped(t, binary)
	for _, name := range []string{"LICENSE", "LICENSES", "millrace.service", "millrace.conf", "man/millrace-serve.1", "completions/millrace.bash", "monitoring/overview.json"} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Size() == 0 {
			t.Errorf("%s is missing or empty: %v", name, err)
		}
	}
	if text := run(t, "grep", "-A30", "github.com/spf13/cobra", filepath.Join(dir, "LICENSES")); !strings.Contains(text, "Apache License") {
		t.Errorf("the licence of a module that is linked in is missing:\n%s", text)
	}
}

// GitHub replaces other characters in the names of a release's files, such as the tilde in a candidate's Debian version.
func TestChecksumsMatchAfterGitHubHasRenamedTheFiles(t *testing.T) {
	f, downloaded := release(t), t.TempDir()
	replaced := regexp.MustCompile(`[^\w.+-]`)
	for _, path := range []string{f.deb, f.tar, filepath.Join(f.dir, "SHA256SUMS")} {
		if err := os.Symlink(path, filepath.Join(downloaded, replaced.ReplaceAllString(filepath.Base(path), "."))); err != nil {
			t.Fatal(err)
		}
	}
	run(t, "sh", "-euc", `cd "$0" && sha256sum --check SHA256SUMS`, downloaded)
	if told := run(t, "dpkg-deb", "--field", f.deb, "Version"); told != "1.2.0~rc1\n" {
		t.Errorf("the candidate has the version %s, which must sort before its release", told)
	}
}

// wantStripped checks that a program needs no libraries and has nothing for debuggers, and returns what machine it is for.
func wantStripped(t testing.TB, binary string) elf.Machine {
	t.Helper()
	program, err := elf.Open(binary)
	if err != nil {
		t.Fatal(err)
	}
	defer program.Close()
	if libraries, _ := program.ImportedLibraries(); len(libraries) > 0 || program.Section(".symtab") != nil || program.Section(".debug_info") != nil {
		t.Errorf("the broker needs the libraries %q, or is not stripped", libraries)
	}
	return program.Machine
}

// What is built here for arm64 has that machine's program, which runs there: an emulator stands for the machine.
func TestTheArm64PackagesHaveABrokerThatServes(t *testing.T) {
	lane.Nightly(t, "builds the packages")
	t.Parallel()
	needsDpkg(t)
	f, err := build(t.TempDir(), "arm64")
	if err != nil {
		t.Fatal(err)
	}
	if told := run(t, "dpkg-deb", "--field", f.deb, "Architecture"); told != "arm64\n" {
		t.Errorf("the package is for %s", told)
	}
	installed, unpacked := t.TempDir(), t.TempDir()
	run(t, "dpkg-deb", "--extract", f.deb, installed)
	run(t, "tar", "-xzf", f.tar, "-C", unpacked, "--strip-components=1")
	binary := filepath.Join(unpacked, "millrace")
	run(t, "cmp", binary, filepath.Join(installed, "usr/bin/millrace"))
	if machine := wantStripped(t, binary); machine != elf.EM_AARCH64 {
		t.Errorf("the broker is for %v", machine)
	}
	emulator, err := exec.LookPath("qemu-aarch64")
	if err != nil {
		t.Skip("the broker does not run: qemu-aarch64 is missing; Debian has it in qemu-user")
	}
	if said := run(t, emulator, binary, "version"); said != "millrace "+version+"\n" {
		t.Errorf("the broker says %q", said)
	}
	broker := brokertest.StartWrapped(t, []string{emulator}, binary, filepath.Join(t.TempDir(), "data"))
	conn, err := amqp.Dial(broker.URL)
	if err != nil {
		t.Fatal(err)
	}
	wantMessageCarried(t, conn)
	if code := broker.Stop(); code != 0 {
		t.Errorf("the broker did not stop cleanly: exit code %d", code)
	}
}

func TestTheArm64TarballForMacOSHasItsBroker(t *testing.T) {
	lane.Nightly(t, "builds the packages")
	t.Parallel()
	brokertest.SkipIfShort(t)
	dir, name := t.TempDir(), "millrace-"+version+"-darwin-arm64"
	run(t, "env", "VERSION="+version, "OUT="+dir, "./build", "darwin", "arm64")
	run(t, "sh", "-euc", `cd "$0"; sha256sum --check SHA256SUMS; tar -xzf "$1.tar.gz"; test ! -e "$1/millrace.service"`, dir, name)
	program, err := macho.Open(filepath.Join(dir, name, "millrace"))
	if err != nil {
		t.Fatal(err)
	}
	defer program.Close()
	if program.Cpu != macho.CpuArm64 {
		t.Errorf("the broker is for %v", program.Cpu)
	}
}

// wantMessageCarried publishes a message, gets it back and closes the connection.
func wantMessageCarried(t testing.TB, conn *amqp.Connection) {
	t.Helper()
	channel, err := conn.Channel()
	if err != nil {
		t.Fatal(err)
	}
	_, declared := channel.QueueDeclare("q", true, false, false, false, nil)
	published := channel.Publish("", "q", false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Body: []byte("hello")})
	if m, ok, err := channel.Get("q", true); declared != nil || published != nil || err != nil || !ok || string(m.Body) != "hello" {
		t.Errorf("got %q, %t: %v", m.Body, ok, errors.Join(declared, published, err))
	}
	_ = conn.Close()
}
