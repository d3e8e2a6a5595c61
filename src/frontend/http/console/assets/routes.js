// Maps the address to a page and to its section of the navigation.

import { pageName } from "./lib/router.js";
import { cluster } from "./pages/cluster.js";
import { deadLetters } from "./pages/dead-letters.js";
import { endpoint } from "./pages/endpoint.js";
import { endpoints } from "./pages/endpoints.js";
import { event } from "./pages/event.js";
import { group } from "./pages/group.js";
import { groups } from "./pages/groups.js";
import { kafkaGroup } from "./pages/kafka-group.js";
import { kafkaGroups } from "./pages/kafka-groups.js";
import { overview } from "./pages/overview.js";
import { publish } from "./pages/publish.js";
import { schedule } from "./pages/schedule.js";
import { schedules } from "./pages/schedules.js";
import { search } from "./pages/search.js";
import { timeline } from "./pages/timeline.js";
import { topic } from "./pages/topic.js";
import { topics } from "./pages/topics.js";
import { empty } from "./ui/blocks.js";

/** @type {Map<string, () => Page>} */
const PAGES = new Map(Object.entries({
  "": overview,
  "dead-letters": deadLetters,
  "kafka-group": kafkaGroup,
  "kafka-groups": kafkaGroups,
  cluster, endpoint, endpoints, event, group, groups, publish, schedule, schedules, search, timeline, topic, topics,
}));
const PARENTS = new Map([
  ["event", "search"], ["topic", "topics"], ["endpoint", "endpoints"], ["schedule", "schedules"],
  ["group", "groups"], ["kafka-group", "groups"], ["kafka-groups", "groups"],
]);

export function route() {
  const name = pageName();
  return { page: (PAGES.get(name) ?? unknown)(), section: PARENTS.get(name) ?? name };
}

/** @returns {Page} */
function unknown() {
  const view = () => empty("search", "No such page", "Choose a page from the navigation.");
  return { title: "No such page", load: async () => view };
}
