// Assesses a cluster's health from its overview (see kvstore/console/overview.py). Pure.

import { shownText } from "./bytes.js";

const byName = new Intl.Collator("en", { numeric: true }).compare;

/** Return the cluster's name, its members sorted by name, and a summary with a `level`. */
export function healthOf(overview) {
  const statuses = overview.members.map(({ status }) => status).filter(Boolean);
  // A member that was cut off may still name the leader of an older term.
  const leader = statuses.filter((status) => status.leader).sort((a, b) => Number(b.raftTerm) - Number(a.raftTerm))[0]?.leader;
  const committed = Math.max(0, ...statuses.map((status) => Number(status.raftIndex ?? 0)));
  const members = overview.members.map((member) => memberOf(member, leader, committed)).sort((a, b) => byName(a.name, b.name) || byName(a.ID, b.ID));
  const alarms = new Map(statuses.flatMap(({ errors = [] }) => errors.flatMap(alarmsIn)).map((alarm) => [`${alarm.id} ${alarm.type}`, alarm]));
  const healthy = members.filter(({ isHealthy }) => isHealthy).length;
  const id = statuses[0]?.header.cluster_id;
  let [level, summary] = [healthy === members.length ? "good" : "warn", `${healthy} of ${members.length} healthy`];
  if (alarms.size > 0) [level, summary] = ["bad", `${[...alarms.values()][0].type} alarm`];
  if (!leader && statuses.length > 0) [level, summary] = ["bad", "No leader"];
  return { name: shownText(overview.name) || (id ? `cluster ${BigInt(id).toString(16).slice(0, 8)}` : "cluster"), members, alarms: [...alarms.values()], isLeaderless: !leader && statuses.length > 0, level, summary };
}

function memberOf(member, leader, committed) {
  const { status, isResponding } = member;
  let state = isResponding ? "responding" : member.name ? "unreachable" : "not started";
  if (status) state = status.leader ? "healthy" : "no leader";
  return {
    ...member,
    name: shownText(member.name || BigInt(member.ID).toString(16)),
    role: member.ID === leader ? "leader" : member.isLearner ? "learner" : member.isReadReplica ? "read replica" : "follower",
    state,
    isHealthy: state === "healthy" || state === "responding",
    behind: status ? Math.max(0, committed - Number(status.raftAppliedIndex ?? 0)) : null,
  };
}

const REPAIRS = {
  waiting: "has lost its data, and waits to be replaced. That needs a majority of healthy members.",
  catching_up: "is catching up after a loss of data.",
};

/** Return a sentence for each member under repair, from the text of `/metrics`. */
export function repairsIn(metrics, members) {
  return [...metrics.matchAll(/^kvstore_member_repair\{member="([0-9a-f]+)",state="(\w+)"/gm)].map(([, id, state]) => {
    const name = members.find(({ ID }) => BigInt(ID).toString(16) === id)?.name ?? id;
    return `Member ${name} ${REPAIRS[state] ?? "is under repair."}`;
  });
}

function alarmsIn(error) {
  const match = /^memberID:(\d+)\s+alarm:(\w+)/.exec(error);
  return match ? [{ id: match[1], type: match[2] }] : [];
}
