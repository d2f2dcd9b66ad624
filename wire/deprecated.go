package wire

// These functions append a directive in the encoding that every level reads. New code calls Directive.Append.

// AppendFounding appends a DirectiveUUID.
func AppendFounding(dst []byte, number uint64, step FoundingStep) []byte {
	return Directive{DirectiveUUID, number, uint8(step)}.Append(dst, 0)
}

// AppendLevel appends a DirectiveLevels without a version.
func AppendLevel(dst []byte, level uint8) []byte {
	return Directive{DirectiveLevels, 0, level}.appendLegacy(dst)
}

// AppendLevels appends a DirectiveLevels.
func AppendLevels(dst []byte, level uint8, version int) []byte {
	return Directive{DirectiveLevels, uint64(version), level}.appendLegacy(dst)
}

// AppendResultsReset appends a DirectiveResultsReset.
func AppendResultsReset(dst []byte, level uint8) []byte {
	return Directive{DirectiveResultsReset, 0, level}.appendLegacy(dst)
}

// AppendTime appends a DirectiveTime.
func AppendTime(dst []byte, unixNano int64) []byte {
	return Directive{DirectiveTime, uint64(unixNano), 0}.appendLegacy(dst)
}

// AppendTimeReset appends a DirectiveTimeReset.
func AppendTimeReset(dst []byte, unixNano int64) []byte {
	return Directive{DirectiveTimeReset, uint64(unixNano), 0}.appendLegacy(dst)
}
