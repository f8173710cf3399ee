//go:build linux

package packaging_test

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
)

func sourceVersion(t testing.TB) string {
	t.Helper()
	return strings.TrimSpace(run(t, "./version"))
}

func TestATagMustAgreeWithTheSource(t *testing.T) {
	number := sourceVersion(t)
	if said := run(t, "./version", "tag", "v"+number); said != number+"\n" {
		t.Errorf("the version of its own tag is %q", said)
	}
	for _, tag := range []string{"", "main", "v0.0.1", number, "v" + number + "-rc1"} {
		out, err := exec.Command("./version", "tag", tag).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "whose tag is v"+number) {
			t.Errorf("tag %q: %v: %s", tag, err, out)
		}
	}
}

func TestLaterDebianPackagesAreUpgrades(t *testing.T) {
	needsDpkg(t)
	earlier := "0.1.0~dev+ffffffffffff" // as the releases before 0.1.0 were named
	for second, program := range []string{
		"0.1.0+eeeeeeeeeeee", "0.1.0+dev", "0.1.0+111111111111.dirty", "0.1.0-rc1", "0.1.0",
		"0.1.1-0.20270201000000-eeeeeeeeeeee", "0.1.1-0.20270202000000-111111111111", "0.1.1",
	} {
		later := strings.TrimSpace(run(t, "env", fmt.Sprint("SOURCE_DATE_EPOCH=", second), "./version", "debian", program))
		run(t, "dpkg", "--validate-version", later)
		run(t, "dpkg", "--compare-versions", earlier, "lt", later)
		earlier = later
	}
}

func TestEveryLinkedModuleHasALicence(t *testing.T) {
	modules := strings.Split(run(t, "./licenses"), "\n===== ")[1:]
	if len(modules) == 0 {
		t.Error("no module is listed")
	}
	for _, text := range modules {
		if strings.Count(strings.TrimSpace(text), "\n") <= 2 { // only its name, and how to get the source
			t.Errorf("no licence found for %s", text)
		}
	}
}
