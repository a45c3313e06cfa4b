// Points the link "Help" at the manual's page for the view that is shown. The server serves the manual under these paths.

/** @type {Map<string, string>} By the section of the address. The views of one channel have a `*` for the channel's name. */
const PAGES = new Map(
  Object.entries({
    login: "docs/channels.md#open-the-console",
    channels: "docs/channels.md#create-a-channel",
    "channels/*": "docs/channels.md#rehearse-and-go-live",
    "channels/*/past": "docs/recordings.md",
    "channels/*/settings": "docs/channels.md#the-three-views-of-a-channel",
    overview: "docs/clustering.md",
    problems: "docs/monitoring.md#problems",
    streams: "docs/troubleshooting.md",
    clients: "docs/access.md#disconnect-a-client",
    jobs: "docs/clustering.md#where-jobs-run",
    keys: "docs/access.md#keys",
    recordings: "docs/recordings.md",
    apps: "docs/scripts.md",
    objects: "docs/shared-objects.md",
  }),
);

/**
 * @param {string} section
 * @param {string} [name] The rest of the address.
 */
export function showHelpFor(section, name = "") {
  const link = /** @type {HTMLAnchorElement} */ (document.getElementById("help"));
  link.href = PAGES.get(`${section}/${name.replace(/^[^/]+/, "*")}`) ?? PAGES.get(section) ?? "docs/README.md";
}
