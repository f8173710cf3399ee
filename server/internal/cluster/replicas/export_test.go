package replicas

const FormTime = formTime

var (
	IsMember   = isMember
	VoterNames = voterNames
)
