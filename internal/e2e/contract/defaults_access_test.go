package contract

var accessCases = []defaultsCase{}
