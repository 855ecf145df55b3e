package doctor

// SuggestedCommands returns the commands of the findings in all test scenarios.
func SuggestedCommands() (commands []string) {
	for _, s := range scenarios() {
		for _, f := range s.examine().Findings {
			commands = append(commands, f.Command)
		}
	}
	return commands
}
