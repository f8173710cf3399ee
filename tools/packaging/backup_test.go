//go:build linux

package packaging_test

import (
	"os"
	"regexp"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"
)

// backupScripts returns the guide's commands for the Debian package.
func backupScripts(t *testing.T) (backup, restore string) {
	t.Helper()
	page, err := os.ReadFile("../../docs/backup.md")
	_, section, _ := strings.Cut(string(page), "### With the Debian package\n")
	section, _, _ = strings.Cut(section, "\n#")
	blocks := regexp.MustCompile(`(?m)(^    .*\n)+`).FindAllString(strings.ReplaceAll(section, "sudo ", ""), -1)
	if len(blocks) != 2 {
		t.Fatalf("the guide has the scripts %q: %v", blocks, err)
	}
	return blocks[0], blocks[1]
}

func TestTheServiceIsBackedUpAndRestoredAsInTheGuide(t *testing.T) {
	m := startMachine(t)
	m.install(release(t).deb)
	asRoot := func(script string) {
		t.Helper()
		m.run("systemctl", "reset-failed", "millrace") // resets systemd's start rate limit
		m.run("bash", "-euc", "set -o pipefail; export MILLRACE_DATA=/var/lib/millrace\n"+script)
		if others := m.run("find", "/var/lib/millrace", "-ignore_readdir_race", "!", "-user", "millrace", "!", "-name", "lost+found"); others != "" {
			t.Fatalf("after %s\nthe service does not own:\n%s", script, others)
		}
	}
	backup, restore := backupScripts(t)
	m.publish("backed up")
	asRoot(backup)
	m.withChannel(func(c *amqp.Channel) error {
		_, err := c.QueueDelete("kept", false, false, false)
		return err
	})
	asRoot(restore)
	m.wantMessage("backed up")
	m.run("sh", "-c", "ls /var/lib/millrace.before-*/log")

	asRoot(`millrace backup - >/root/backup.tar
		systemctl stop millrace
		mount -t tmpfs -o mode=755 volume /var/lib/millrace
		mkdir -m 700 /var/lib/millrace/lost+found
		millrace restore - </root/backup.tar`)
	for _, command := range []string{
		"restore /root/backup.tar --force", "log verify", "log queue kept", "backup /root/stopped", "backup - >/dev/null",
		"log verify --repair", "log rebuild-index", "log compact",
		"serve >/root/said & until grep -q listening /root/said; do kill -0 $!; sleep 0.05; done; kill -9 $!; wait",
	} {
		asRoot("millrace " + command)
	}
	asRoot(`list() { find /var/lib/millrace -type f -printf '%p %s %T@\n' | sort; }
		list >/root/before; millrace backup /root/again; list | diff /root/before -`)
	asRoot("chown -R root /var/lib/millrace/index /var/lib/millrace/LOCK; millrace log compact") // as earlier versions left it

	asRoot("echo MILLRACE_BACKUP_TO=/var/lib/millrace-backup >/etc/millrace/environment; systemctl start millrace")
	m.wantMessage("backed up")
	m.eventually("a continuous backup", func() bool {
		_, err := m.try("millrace", "restore", "/var/lib/millrace-backup", "--data", "/srv/rehearsal")
		return err == nil
	})
}
