package space

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

const mib = 1 << 20

// quotaDisk is a large disk with a quota on one folder.
type quotaDisk struct {
	*testing.T
	*Meter
	size, quota int64
}

func newQuotaDisk(t *testing.T, size, quota int64) *quotaDisk {
	d := &quotaDisk{T: t, size: size, quota: quota}
	d.Meter = NewMeter(t.TempDir(), func(string) (uint64, error) { return uint64(d.size - sizeOf(d.folder)), nil })
	d.probe = func(_ string, bytes int64) error {
		if sizeOf(d.folder)+bytes > min(d.size, d.quota) {
			return syscall.EDQUOT
		}
		return nil
	}
	return d
}

func (d *quotaDisk) must(err error) {
	d.Helper()
	if err != nil {
		d.Fatal(err)
	}
}

func (d *quotaDisk) write(name string, bytes int) string {
	data, path := make([]byte, bytes), filepath.Join(d.folder, name)
	rand.Read(data)
	d.must(os.WriteFile(path, data, 0o600))
	return path
}

func (d *quotaDisk) wantFree(when string, mebibytes int64) {
	d.Helper()
	free, err := d.Free(d.folder)
	if got := (int64(free) + mib/2) / mib; err != nil || got != mebibytes {
		d.Errorf("%s, %d MiB are free, want %d: %v", when, got, mebibytes, err)
	}
}

func TestAQuotaCountsFromItsFirstRefusalUntilItIsRaised(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newQuotaDisk(t, 1000*mib, 5*mib+mib/2)
		old, kept := d.write("old", 3*mib), d.write("kept", 2*mib)
		d.wantFree("before a refusal", 995)
		d.Refused(mib)
		d.wantFree("after it", 0)
		d.must(os.Remove(old))
		d.wantFree("without the old file", 3)
		d.must(os.Link(kept, old))
		d.size -= 100 * mib
		time.Sleep(probeEvery) // pause: fake time
		d.wantFree("with a second name for a file, and a neighbour outside the quota", 3)
		d.quota = 50 * mib
		time.Sleep(probeEvery) // pause: fake time
		d.wantFree("after the quota was raised", 898)
	})
}

func TestARefusalThatStatfsExplainsOrThatHasPassedIsNoQuota(t *testing.T) {
	d := newQuotaDisk(t, 3*mib, 1000*mib)
	d.write("log", 2*mib)
	d.Refused(2 * mib)
	d.wantFree("on a full disk", 1)
	d.size = 100 * mib
	d.wantFree("on a larger disk", 98)
	d.Refused(2 * mib)
	d.wantFree("after a refusal that does not repeat", 98)
}
