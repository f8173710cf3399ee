package policy

// Overrun tells of a policy that was not applied to a name, for its pattern took too long.
type Overrun struct {
	Policy   string
	Operator bool
	Name     string
}

// Overruns returns what has happened since it was asked last: for each policy the last name.
func (s *Set) Overruns() []Overrun {
	var found []Overrun
	for _, list := range [][]Compiled{s.user, s.operator} {
		for i := range list {
			if name, ok := list[i].pattern.Overrun(); ok {
				found = append(found, Overrun{Policy: list[i].Name, Operator: list[i].Operator, Name: name})
			}
		}
	}
	return found
}
