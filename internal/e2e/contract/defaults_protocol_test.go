package contract

var protocolCases = []defaultsCase{}
