package access

import (
	"bytes"
	"encoding/json"
	"slices"
	"strconv"
)

// Fingerprint identifies an entry of the configured definitions file.
type Fingerprint [8]byte

// The fingerprints of the file that was applied last are in numbered notes, each a JSON string in Base64.
const (
	appliedNotes   = notePrefix + "definitions."
	printsPerNote  = 32 << 10
	fingerprintLen = len(Fingerprint{})
)

// Applied returns the fingerprints that [State.NoteApplied] has noted.
func (s *State) Applied() map[Fingerprint]bool {
	applied := make(map[Fingerprint]bool)
	for _, value := range s.notes(appliedNotes) {
		var prints []byte
		_ = json.Unmarshal([]byte(value), &prints) // without them, the entries are applied again
		for ; len(prints) >= fingerprintLen; prints = prints[fingerprintLen:] {
			applied[Fingerprint(prints)] = true
		}
	}
	return applied
}

// NoteApplied returns the changes that replace the noted fingerprints, if those differ.
func (s *State) NoteApplied(prints []Fingerprint) (changes []Change) {
	kept := make(map[string]bool)
	for some := range slices.Chunk(prints, printsPerNote) {
		var joined bytes.Buffer
		for _, p := range some {
			joined.Write(p[:])
		}
		name := appliedNotes + strconv.Itoa(len(kept))
		value, _ := json.Marshal(joined.Bytes()) // bytes always encode
		if kept[name] = true; s.parameters[name] != string(value) {
			changes = append(changes, SetParameter{Parameter{name, string(value)}})
		}
	}
	for name := range s.notes(appliedNotes) {
		if !kept[name] {
			changes = append(changes, ClearParameter{name})
		}
	}
	return changes
}
