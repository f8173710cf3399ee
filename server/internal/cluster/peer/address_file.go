package peer

import (
	"encoding/json"
	"errors"
	"maps"
	"net/netip"
	"os"
	"sync"
)

// addressFile stores the last good IP address of each host name, as a JSON object, for a start without DNS. It is only a cache: a file
// that is missing or damaged counts as empty.
type addressFile struct {
	path string // "" stores nothing; immutable

	writing sync.Mutex // orders the writes; only background goroutines wait for it

	mu    sync.Mutex
	ips   map[string]string
	dirty bool
}

// load reads the file, and returns a copy of its contents. It must be called first.
func (f *addressFile) load() map[string]string {
	if text, err := os.ReadFile(f.path); err != nil || json.Unmarshal(text, &f.ips) != nil || f.ips == nil {
		f.ips = make(map[string]string)
	}
	maps.DeleteFunc(f.ips, func(_, ip string) bool {
		_, err := netip.ParseAddr(ip)
		return err != nil
	})
	return maps.Clone(f.ips)
}

// set changes an address for the next save.
func (f *addressFile) set(host, ip string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ips[host] != ip {
		f.ips[host], f.dirty = ip, true
	}
}

// save replaces the file if an address has changed.
func (f *addressFile) save() error {
	f.writing.Lock()
	defer f.writing.Unlock()
	f.mu.Lock()
	text, _ := json.Marshal(f.ips) // only strings
	dirty := f.dirty
	f.dirty = false
	f.mu.Unlock()
	if !dirty || f.path == "" {
		return nil
	}
	next, err := os.OpenFile(f.path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o640)
	if err != nil {
		return err
	}
	_, err = next.Write(text)
	if err := errors.Join(err, next.Sync(), next.Close()); err != nil {
		return err
	}
	return os.Rename(next.Name(), f.path)
}
