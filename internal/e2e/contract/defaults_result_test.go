package contract

var resultCases = []defaultsCase{}
