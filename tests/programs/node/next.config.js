// Otherwise a build looks for upgrades on the internet.
module.exports = { experimental: { agentUpgrade: false } };
