"""An installed app, whose module `tasks` workers import."""
