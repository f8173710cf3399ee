package broker

// PlansCheckBacks reports whether the clock will wake for a round of check-backs.
func (vh *VHost) PlansCheckBacks() bool {
	vh.checkBacks.Lock()
	defer vh.checkBacks.Unlock()
	return vh.checkBacks.due != 0
}
